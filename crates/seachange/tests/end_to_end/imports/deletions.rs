//! Import lines that delete rows.

use super::{Site, import};
use crate::binary::assert_mentions;

#[tokio::test(flavor = "multi_thread")]
async fn bare_key_deletes_with_a_warning() {
    let site = Site::start().await;
    site.line.install("ledger-1");
    site.line
        .ok(&["send", "ledger", "open", r#"{"id":"ada","owner":"Ada","balance":1}"#]);
    let file = site.file("rows", "{\"key\":\"b\",\"document\":null}\n{\"key\":\"ada\"}\n");
    let result = site.line.run(&import(&file, "ledger", &["--table", "accounts"]));
    assert_eq!(result.code, 0, "{result:?}");
    assert_mentions(&result.err, &["warning: line 1", "warning: line 2"]);
    assert_eq!(site.keys("ledger", "accounts").await, ["b"]);
}
