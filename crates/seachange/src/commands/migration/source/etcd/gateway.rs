//! Requests to etcd's JSON gateway, with authentication and retries.

use std::time::Duration;

use client::{Error, Http, HttpRequest, Lines, Options, ResponseStart};
use environment::{Environment, timeout};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::super::stop::StopSignal;
use super::login::Login;
use super::messages::{self, Changes, Failure};
use crate::cli::exit::CliError;
use crate::cli::output;

/// The timeout for the headers of a response, and for its body.
const RESPONSE_TIME_MAX: Duration = Duration::from_secs(30);
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// A client of one etcd member.
pub(super) struct Gateway {
    http: Http,
    /// A client that presents the cluster's client certificate. It is discarded when etcd first responds.
    fallback: Option<Http>,
    environment: Environment,
    address: String,
    login: Option<Login>,
    token: Option<String>,
    /// The time for which a request is retried while etcd is unavailable. `None` means indefinitely.
    pub retry_time_max: Option<Duration>,
    /// The signal that cancels requests.
    pub stop: Option<StopSignal>,
}

impl Gateway {
    pub fn new(
        environment: &Environment,
        fallback: Option<Environment>,
        address: &str,
        login: Option<Login>,
        retry_time_max: Duration,
    ) -> anyhow::Result<Gateway> {
        let options = Options::new([address]).named("etcd").deadline(RESPONSE_TIME_MAX);
        Ok(Gateway {
            fallback: fallback
                .map(|fallback| Http::new(fallback, options.clone()))
                .transpose()?,
            http: Http::new(environment.clone(), options)?,
            environment: environment.clone(),
            address: address.to_owned(),
            login,
            token: None,
            retry_time_max: Some(retry_time_max),
            stop: None,
        })
    }

    /// Sends a read request, and retries it while etcd is unavailable.
    pub async fn call<T: DeserializeOwned>(&mut self, path: &str, body: &Value) -> Result<T, Failure> {
        let (start, mut is_waiting) = (self.environment.clock.now(), false);
        loop {
            let result = self.call_with_fallback(path, body).await;
            let waited = self.environment.clock.now() - start;
            match (result, self.retry_time_max) {
                (Err(Failure::Unavailable(_)), Some(max)) if waited < max => {}
                (Err(Failure::Unavailable(cause)), None) => {
                    if !std::mem::replace(&mut is_waiting, true) {
                        output::progress(format!("waiting for etcd: {}", output::one_line(&cause)));
                    }
                }
                (result, _) => return result,
            }
            self.environment.sleep(RETRY_PAUSE).await;
        }
    }

    /// Sends a read request, and repeats it with the fallback if etcd seems unavailable. With TLS 1.3, a server that
    /// requires a client certificate closes the connection after the handshake, which can look like any other reset.
    async fn call_with_fallback<T: DeserializeOwned>(&mut self, path: &str, body: &Value) -> Result<T, Failure> {
        let start = self.environment.clock.now();
        let first = self.call_once(path, body).await;
        // A rejected handshake fails promptly, so after a timeout, the fallback would only double the wait.
        if first.is_err() && self.environment.clock.now() - start >= RESPONSE_TIME_MAX {
            return first;
        }
        let (Err(Failure::Unavailable(_)), Some(fallback)) = (&first, self.fallback.take()) else {
            return first;
        };
        let anonymous = std::mem::replace(&mut self.http, fallback);
        let second = self.call_once(path, body).await;
        let fallback = std::mem::replace(&mut self.http, anonymous);
        if matches!(second, Err(Failure::Unavailable(_))) {
            self.fallback = Some(fallback);
            return first;
        }
        if matches!(second, Err(Failure::Interrupted)) {
            return second;
        }
        // etcd may have recovered between the two requests, in which case it does not need the certificate.
        let third = self.call_once(path, body).await;
        if !matches!(third, Err(Failure::Unavailable(_))) {
            return third;
        }
        self.http = fallback;
        output::progress(
            "warning: etcd did not respond without a client certificate, so the import presents --certificate. To \
             choose the certificate for etcd, use --etcd-certificate.",
        );
        second
    }

    /// Sends a read request. If etcd requires a new token, obtains one and repeats the request.
    pub async fn call_once<T: DeserializeOwned>(&mut self, path: &str, body: &Value) -> Result<T, Failure> {
        match self.exchange(path, body, self.token.as_deref()).await {
            Err(Failure::Unauthenticated(_)) if self.login.is_some() => {
                self.authenticate().await?;
                self.exchange(path, body, self.token.as_deref()).await
            }
            result => result,
        }
    }

    /// Opens a watch with the token of the last request.
    pub async fn watch(&self, create: &Value) -> Result<Lines, Failure> {
        let body = json!({ "create_request": create });
        self.open("/v3/watch", &body, self.token.as_deref()).await
    }

    /// Returns the next message of a watch, or `None` if there is none within `silence`.
    pub async fn next_changes(&self, watch: &mut Lines, silence: Duration) -> Result<Option<Changes>, Failure> {
        let line = self.next_line(watch, silence).await?;
        line.map(|line| Changes::parse(&line)).transpose()
    }

    async fn authenticate(&mut self) -> Result<(), Failure> {
        #[derive(serde::Deserialize)]
        struct Authenticated {
            token: String,
        }
        let Some(Login { user, password }) = &self.login else {
            return Ok(());
        };
        let body = json!({ "name": user, "password": password });
        let response: Authenticated = self
            .exchange("/v3/auth/authenticate", &body, None)
            .await
            .map_err(|failure| {
                let Failure::Fatal(error) = failure else {
                    return failure;
                };
                let what = format!("cannot authenticate as the etcd user {user:?}: {error}");
                Failure::Fatal(CliError::failed(what, "Check the user name and the password.").into())
            })?;
        self.token = Some(response.token);
        Ok(())
    }

    async fn exchange<T: DeserializeOwned>(&self, path: &str, body: &Value, token: Option<&str>) -> Result<T, Failure> {
        // The response is a single line. Reading it as such bounds its size.
        let mut lines = self.open(path, body, token).await?;
        match self.next_line(&mut lines, RESPONSE_TIME_MAX).await? {
            Some(line) => messages::parse(&line),
            None => Err(Failure::Unavailable("timed out while reading the response".to_owned())),
        }
    }

    async fn open(&self, path: &str, body: &Value, token: Option<&str>) -> Result<Lines, Failure> {
        let mut request = HttpRequest::post(path, body.to_string())
            .header("content-type", "application/json")
            // Without this header, a member that has lost its quorum keeps a watch open and sends nothing.
            .header("grpc-metadata-hasleader", "true");
        if let Some(token) = token {
            request = request.header("authorization", token);
        }
        let response = self.http.send_to_for_lines(&self.address, &request);
        match self.unless_stopped(response).await?.map_err(connection_failure)? {
            ResponseStart::Lines(lines) => Ok(lines),
            ResponseStart::Whole(response) => Err(Failure::of_response(response.status, &response.body)),
        }
    }

    /// Returns the next line, or `None` if there is none within `time_max`.
    async fn next_line(&self, lines: &mut Lines, time_max: Duration) -> Result<Option<bytes::Bytes>, Failure> {
        match self
            .unless_stopped(timeout(&self.environment, time_max, lines.next()))
            .await?
        {
            Ok(Ok(Some(line))) => Ok(Some(line)),
            Ok(Ok(None)) => Err(Failure::Unavailable("etcd closed the connection".to_owned())),
            Ok(Err(error)) => Err(connection_failure(error)),
            Err(_) => Ok(None),
        }
    }

    async fn unless_stopped<T>(&self, work: impl Future<Output = T>) -> Result<T, Failure> {
        match &self.stop {
            Some(stop) => stop.until(work).await.ok_or(Failure::Interrupted),
            None => Ok(work.await),
        }
    }
}

fn connection_failure(error: Error) -> Failure {
    match error {
        Error::Unavailable(cause) | Error::OutcomeUnknown(cause) => Failure::Unavailable(cause),
        // `Lines` reports only an oversized line in this way.
        Error::Unreadable { .. } => Failure::TooLarge,
        Error::Problem(_) | Error::Invalid(_) => Failure::Fatal(error.into()),
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    /// Returns the position of the response that the gateway uses, from a server that responds with `statuses` in turn.
    async fn chosen_response(statuses: [u16; 3]) -> usize {
        let environment = environment::real::environment();
        let listener = environment.network.bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().to_string();
        environment.spawn("etcd", async move {
            for (position, status) in statuses.into_iter().enumerate() {
                let (mut stream, _) = listener.accept().await.unwrap();
                while stream.read_u8().await.unwrap() != b'}' {}
                let head = format!("HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-length: 2");
                let response = format!("{head}\r\n\r\n{position}\n");
                stream.write_all(response.as_bytes()).await.unwrap();
            }
        });
        let fallback = Some(environment.clone());
        let mut gateway = Gateway::new(&environment, fallback, &address, None, Duration::ZERO).unwrap();
        gateway.call("/v3/kv/range", &json!({})).await.unwrap()
    }

    #[tokio::test]
    async fn recovery_does_not_select_the_certificate() {
        assert_eq!(chosen_response([503, 200, 200]).await, 2);
        assert_eq!(chosen_response([503, 200, 503]).await, 1);
    }
}
