//! Recognizes the rejections of releases up to 0.3.0, which send only a message.

pub fn means_paused(message: &str) -> bool {
    message.contains("the cluster was restored and is paused: check its data, then run `seachange resume`")
}

pub fn means_starting(message: &str) -> bool {
    message == "this node is starting and does not accept requests yet: retry, or use another node"
}
