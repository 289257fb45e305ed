//! Sends single requests to a Kafka broker.

use std::time::Duration;

use anyhow::{anyhow, ensure};
use environment::{Environment, timeout};
use kafka::Call;
use machine::kafka::Code;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// The time limit for one request. It exceeds the time for which a cluster holds requests during a switch.
const REQUEST_MAX: Duration = Duration::from_secs(10);

/// Sends one request on a new connection.
pub async fn call<C: Call>(environment: &Environment, broker: &str, request: &C) -> anyhow::Result<C::Response> {
    let exchange = async {
        let mut stream = environment.network.connect(broker).await?;
        stream.write_all(&kafka::frame(1, request)).await?;
        stream.flush().await?;
        let mut frame = vec![0; stream.read_u32().await? as usize];
        stream.read_exact(&mut frame).await?;
        anyhow::Ok(kafka::response::<C>(frame.into())?.1)
    };
    let response = timeout(environment, REQUEST_MAX, exchange).await;
    response.map_err(|_| anyhow!("broker {broker} did not respond to {}", C::API.name))?
}

/// Converts a response's error code to a result.
pub fn accept(code: Code) -> anyhow::Result<()> {
    ensure!(code == Code::NONE, "the broker returned error {}", code.0);
    Ok(())
}
