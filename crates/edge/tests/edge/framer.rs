//! A raw client for the binary protocol, with no logic that could hide the server's behavior.

use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};
use client::wire::frames::{Claim, FromClient, FromServer, Hello, HelloAnswer, MAGIC, Submit, decode};
use environment::Stream;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::http_client::HttpClient;

pub struct FrameClient {
    pub stream: Box<dyn Stream>,
    input: BytesMut,
}

pub fn hello() -> Hello {
    Hello {
        token: None,
        version_min: 1,
        version_max: 1,
        cluster: None,
        name: "test".into(),
        binary: "0".into(),
    }
}

pub fn submit(command: &str, payload: impl Into<Bytes>) -> Submit {
    Submit {
        claim: None,
        application: "ledger".into(),
        command: command.into(),
        version: 1,
        payload: payload.into(),
    }
}

pub fn keyed_submit(command: &str, sequence: u64) -> Submit {
    Submit {
        claim: Some(Claim {
            session: 7,
            sequence,
            settled: sequence,
        }),
        ..submit(command, "{}")
    }
}

impl FrameClient {
    /// Sends the magic number and a `Hello`, and returns the server's first frame.
    pub async fn handshake(browser: &HttpClient, hello: Hello) -> (FrameClient, FromServer) {
        let mut framer = FrameClient {
            stream: browser.connect().await,
            input: BytesMut::new(),
        };
        framer.stream.write_all(MAGIC).await.unwrap();
        framer.send(&[(0, FromClient::Hello(hello))]).await;
        let (correlation, first) = framer.next().await.unwrap();
        assert_eq!(correlation, 0);
        (framer, first)
    }

    pub async fn connect(browser: &HttpClient) -> (FrameClient, HelloAnswer) {
        match FrameClient::handshake(browser, hello()).await {
            (framer, FromServer::HelloAnswer(response)) => (framer, response),
            (_, other) => panic!("{other:?}"),
        }
    }

    pub async fn send(&mut self, frames: &[(u64, FromClient)]) {
        let mut out = Vec::new();
        for (correlation, frame) in frames {
            frame.encode(*correlation, &mut out).unwrap();
        }
        self.stream.write_all(&out).await.unwrap();
    }

    /// Returns the next frame, or `None` if the server has closed the connection.
    pub async fn next(&mut self) -> Option<(u64, FromServer)> {
        loop {
            if let Some(frame) = decode(&mut self.input).unwrap() {
                return Some((frame.correlation, FromServer::decode(&frame).unwrap()));
            }
            if self.stream.read_buf(&mut self.input).await.unwrap() == 0 {
                assert!(self.input.is_empty(), "the connection closed in the middle of a frame");
                return None;
            }
        }
    }

    pub async fn request(&mut self, correlation: u64, frame: FromClient) -> FromServer {
        self.send(&[(correlation, frame)]).await;
        let (responded, response) = self.next().await.unwrap();
        assert_eq!(responded, correlation);
        response
    }

    /// Reads `count` responses, and returns them by correlation id.
    pub async fn collect(&mut self, count: usize) -> BTreeMap<u64, FromServer> {
        let mut responses = BTreeMap::new();
        while responses.len() < count {
            let (correlation, response) = self.next().await.unwrap();
            assert!(
                responses.insert(correlation, response).is_none(),
                "{correlation} received two responses"
            );
        }
        responses
    }
}
