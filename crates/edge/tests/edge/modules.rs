use std::sync::Arc;

use edge::{EdgeOptions, InvalidModule};
use machine::limits::{MODULE_BYTES_MAX, MODULE_CHUNK_BYTES};
use machine::{Body, Digest, Module, TimeMs};
use serde_json::json;

use crate::fake::Fake;
use crate::{limits, serve, serve_with};

fn module() -> (Vec<u8>, String) {
    let bytes: Vec<u8> = (0..MODULE_CHUNK_BYTES * 2 + 100).map(|at| (at % 251) as u8).collect();
    let target = format!("/v1/modules/{}", Digest::of(&bytes));
    (bytes, target)
}

fn chunks(fake: &Fake) -> Vec<(u64, usize)> {
    let piece = |body: &Body| match body {
        Body::ModuleChunk(chunk) => (chunk.at, chunk.bytes.len()),
        other => panic!("{other:?}"),
    };
    fake.state.lock().bodies.iter().map(piece).collect()
}

#[tokio::test]
async fn repeated_upload_resends_only_last_chunk() {
    let served = serve(Fake::leading()).await;
    let (bytes, target) = module();
    let response = served.http.call("PUT", &target, &[], &bytes).await;
    assert_eq!(
        response.json(),
        json!({"module": Digest::of(&bytes).to_string(), "bytes": bytes.len()})
    );
    let chunk = MODULE_CHUNK_BYTES;
    let all = [(0, chunk), (chunk as u64, chunk), (2 * chunk as u64, 100)];
    assert_eq!(chunks(&served.fake), all);
    let response = served.http.call("PUT", &target, &[], &bytes).await;
    assert_eq!(response.status, 200);
    let again = [&all[..], &all[2..]].concat();
    assert_eq!(
        chunks(&served.fake),
        again,
        "the last chunk should be resent, so that the module is not deleted before the plan"
    );
}

#[tokio::test]
async fn partial_module_upload_resumes() {
    let served = serve(Fake::leading()).await;
    let (bytes, target) = module();
    let started = Module {
        bytes_total: bytes.len() as u64,
        local_bytes: MODULE_CHUNK_BYTES as u64,
        since: TimeMs(1),
    };
    served
        .fake
        .state
        .lock()
        .catalog
        .modules
        .insert(Digest::of(&bytes), started);
    assert_eq!(served.http.call("PUT", &target, &[], &bytes).await.status, 200);
    assert_eq!(chunks(&served.fake).len(), 2);
}

#[tokio::test]
async fn invalid_module_is_rejected() {
    let check = |bytes: &[u8]| {
        if bytes.starts_with(b"\0asm") {
            Ok(())
        } else {
            Err(InvalidModule {
                code: "module_invalid",
                message: "it does not begin like a WASM module".to_owned(),
            })
        }
    };
    let options = EdgeOptions {
        limits: limits(),
        module_check: Some(Arc::new(check)),
        ..EdgeOptions::default()
    };
    let served = serve_with(Fake::leading(), options).await;
    let (bytes, target) = module();
    for (target, bytes, status, code) in [
        (target.as_str(), &bytes[..], 422, "module_invalid"),
        (target.as_str(), &bytes[1..], 422, "module_digest_mismatch"),
        (target.as_str(), b"", 422, "module_invalid"),
        ("/v1/modules/abc", &bytes[..], 400, "malformed"),
        (target.as_str(), &vec![0; MODULE_BYTES_MAX + 1][..], 413, "too_large"),
    ] {
        let response = served.http.call("PUT", target, &[], bytes).await;
        assert_eq!(response.problem(), (status, code.into()), "{target}");
    }
    assert!(chunks(&served.fake).is_empty());
    let good = b"\0asm\x01\0\0\0";
    let response = served
        .http
        .call("PUT", &format!("/v1/modules/{}", Digest::of(good)), &[], good)
        .await;
    assert_eq!(response.status, 200);
}

#[tokio::test]
async fn transform_package_is_served() {
    let options = EdgeOptions {
        limits: limits(),
        transform_package: &[("transform.wasm", b"\0asm")],
        ..EdgeOptions::default()
    };
    let served = serve_with(Fake::leading(), options).await;
    let response = served.http.get("/v1/packages/transform/transform.wasm").await;
    assert_eq!((response.status, &response.body[..]), (200, &b"\0asm"[..]));
    let response = served.http.get("/v1/packages/transform/other.wasm").await;
    assert_eq!(response.json()["code"], "not_found");
}
