//! An authenticated connection to one broker of the source. After an error, the caller drops it.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use credentials::kafka_source::{KafkaAccess, Sasl};
use credentials::scram::Login;
use environment::{Environment, Stream};
use kafka::Call;
use kafka::messages::*;
use machine::kafka::Code;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

const RESPONSE_BYTES_MAX: u32 = 64 << 20;
const PROTOCOL_HINT: &str =
    "If the listener requires TLS, a client certificate or SASL, configure that in each node's --kafka-source-file";

/// The only requests that can be sent to the source, with the versions whose fields the callers set. None of them writes.
const READS: [(i16, RangeInclusive<i16>); 14] = [
    (Fetch::API.key, 4..=11),
    (ListOffsets::API.key, 2..=3),
    (Metadata::API.key, 2..=12),
    (OffsetFetch::API.key, 2..=7),
    (FindCoordinator::API.key, 0..=2),
    (DescribeGroups::API.key, 0..=4),
    (ListGroups::API.key, 0..=5),
    (SaslHandshake::API.key, 1..=1),
    (SaslAuthenticate::API.key, 0..=1),
    (DescribeAcls::API.key, 1..=2),
    (DescribeConfigs::API.key, 1..=2),
    (DescribeLogDirs::API.key, 0..=2),
    (DescribeCluster::API.key, 0..=0),
    (ListTransactions::API.key, 0..=0),
];

pub(super) struct Connection {
    stream: Box<dyn Stream>,
    /// The negotiated version of each usable API, by key.
    pub versions: BTreeMap<i16, i16>,
}

/// Converts an error code of the source to its name.
pub(super) fn accept(code: Code) -> Result<(), String> {
    match code.name() {
        _ if code == Code::NONE => Ok(()),
        Some(name) => Err(format!("the source returned {name}")),
        None => Err(format!("the source returned error {}", code.0 as i16)),
    }
}

impl Connection {
    pub async fn open(environment: &Environment, access: &KafkaAccess, address: &str) -> Result<Connection, String> {
        let stream = access
            .network
            .connect(address)
            .await
            .map_err(|error| error.to_string())?;
        let mut connection = Connection {
            stream,
            versions: [(ApiVersions::API.key, 0)].into(),
        };
        for offered in connection.call(ApiVersions::default()).await?.apis {
            let usable = READS.iter().find(|(key, _)| *key == offered.key);
            let version =
                usable.and_then(|(_, versions)| versions.clone().rfind(|it| (offered.min..=offered.max).contains(it)));
            connection
                .versions
                .extend(version.map(|version| (offered.key, version)));
        }
        if let Some(sasl) = &access.sasl {
            let nonce = format!(
                "{:016x}{:016x}",
                environment.chance.next_u64(),
                environment.chance.next_u64()
            );
            connection.authenticate(sasl, nonce).await?;
        }
        Ok(connection)
    }

    async fn authenticate(&mut self, sasl: &Sasl, nonce: String) -> Result<(), String> {
        let handshake = self
            .call(SaslHandshake {
                mechanism: sasl.name.clone(),
            })
            .await?;
        accept(handshake.code)
            .map_err(|error| format!("{error}: its SASL mechanisms are {:?}", handshake.mechanisms))?;
        let Some(mechanism) = sasl.scram else {
            return self
                .exchange(format!("\0{}\0{}", sasl.user, sasl.password))
                .await
                .map(drop);
        };
        let (login, first) = Login::begin(&sasl.user, nonce);
        let challenge = self.exchange(first).await?;
        let (last, expected) = login
            .respond(mechanism, &sasl.password, &challenge)
            .ok_or("its SCRAM challenge is invalid")?;
        if self.exchange(last).await?.split(',').next() != Some(&expected) {
            return Err("it did not prove that it knows the SCRAM credentials".to_owned());
        }
        Ok(())
    }

    async fn exchange(&mut self, message: String) -> Result<String, String> {
        let response = self.call(SaslAuthenticate { bytes: message.into() }).await?;
        // The broker's own message can quote the credentials, and this error is written to the log.
        accept(response.outcome.code)
            .map_err(|error| format!("{error}: check the credentials in --kafka-source-file"))?;
        Ok(String::from_utf8_lossy(&response.bytes).into_owned())
    }

    async fn call<C: Call>(&mut self, request: C) -> Result<C::Response, String> {
        Ok(self.call_all(&[request]).await?.pop().ok_or("it did not respond")?)
    }

    /// Sends all requests before it reads the responses, so several of them must fit in the socket's buffers.
    pub async fn call_all<C: Call>(&mut self, requests: &[C]) -> Result<Vec<C::Response>, String> {
        let name = C::API.name;
        let version = *self
            .versions
            .get(&C::API.key)
            .ok_or_else(|| format!("it supports no usable version of {name}"))?;
        let hint = if matches!(name, "ApiVersions" | "Metadata") {
            PROTOCOL_HINT
        } else {
            "See the broker's log"
        };
        let failed = |error: std::io::Error| format!("{name} failed ({error}). {hint}");
        let frames: Vec<u8> = (0..)
            .zip(requests)
            .flat_map(|(id, request)| kafka::frame_in(version, id, request))
            .collect();
        self.stream.write_all(&frames).await.map_err(failed)?;
        self.stream.flush().await.map_err(failed)?;
        let mut responses = Vec::new();
        while responses.len() < requests.len() {
            let length = self.stream.read_u32().await.map_err(failed)?;
            if length > RESPONSE_BYTES_MAX {
                return Err(format!(
                    "its response to {name} exceeds {RESPONSE_BYTES_MAX} bytes. {hint}"
                ));
            }
            let mut frame = vec![0; length as usize];
            self.stream.read_exact(&mut frame).await.map_err(failed)?;
            match kafka::response_in::<C>(version, frame.into()) {
                Ok((id, response)) if id as usize == responses.len() => responses.push(response),
                Ok(_) => return Err("it responded to another request".to_owned()),
                Err(error) => return Err(format!("its response to {name} is invalid, because {error}")),
            }
        }
        Ok(responses)
    }
}
