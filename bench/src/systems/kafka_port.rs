//! Benchmarks Seachange through the Kafka protocol: a plain topic with one partition, `acks=all`, and one request per
//! write.

use std::time::{Instant, SystemTime};

use anyhow::{Context, ensure};
use bytes::{Buf, Bytes};
use kafka::Call;
use kafka::messages::{CreateTopics, Fetch, FetchPartition, NewTopic, Produce};
use machine::kafka::{Code, Record};
use machine::{Offset, TimeMs};
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader, BufWriter};
use tokio::net::TcpStream;
use tokio::sync::{mpsc, oneshot};

use crate::growth::loopback;

pub const TOPIC: &str = "bench";
/// The fetch size per partition. It is the default of Kafka consumers.
const FETCH_BYTES: i32 = 1 << 20;

/// A pipelined connection with no limit on requests in flight. Clones share it.
#[derive(Clone)]
pub struct Connection(mpsc::UnboundedSender<(Vec<u8>, oneshot::Sender<Bytes>)>);

impl Connection {
    /// Connects to a broker, and creates the topic if it does not exist.
    pub async fn to(address: &str) -> anyhow::Result<Connection> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let (input, output) = stream.into_split();
        let (mut input, mut output) = (BufReader::new(input), BufWriter::with_capacity(64 << 10, output));
        let ((requests, mut unsent), (sent, mut unanswered)) = (mpsc::unbounded_channel(), mpsc::unbounded_channel());
        let connection = Connection(requests);
        tokio::spawn(async move {
            while let Some((frame, answer)) = unsent.recv().await {
                sent.send(answer)?;
                output.write_all(&frame).await?;
                if unsent.is_empty() {
                    output.flush().await?;
                }
            }
            anyhow::Ok(())
        });
        tokio::spawn(async move {
            while let Some(answer) = unanswered.recv().await {
                let mut frame = vec![0; input.read_u32().await? as usize];
                input.read_exact(&mut frame).await?;
                let _ = answer.send(frame.into());
            }
            anyhow::Ok(())
        });
        let topics = vec![NewTopic {
            name: TOPIC.into(),
            partitions: 1,
            ..Default::default()
        }];
        connection
            .call(CreateTopics {
                topics,
                ..Default::default()
            })
            .await?;
        Ok(connection)
    }

    pub async fn call<C: Call>(&self, request: C) -> anyhow::Result<C::Response> {
        let (answer, answered) = oneshot::channel();
        self.0.send((kafka::frame(0, &request), answer))?;
        Ok(kafka::response::<C>(answered.await?)?.1)
    }

    /// Writes one batch with a record for each key.
    pub async fn write(&self, keys: &[String], value: Bytes) -> anyhow::Result<()> {
        let time = TimeMs(SystemTime::UNIX_EPOCH.elapsed()?.as_millis() as u64);
        let record = |key: &String| Record {
            time,
            key: Some(key.clone().into()),
            value: Some(value.clone()),
            headers: Vec::new(),
        };
        let records: Vec<_> = (0..).map(Offset).zip(keys.iter().map(record)).collect();
        let topics = vec![(TOPIC.into(), vec![(0, kafka::batch::encode(&records, None))])];
        let response = self
            .call(Produce {
                acks: -1,
                topics,
                ..Default::default()
            })
            .await?;
        ensure!(response.topics[0].1[0].code == Code::NONE, "{response:?}");
        Ok(())
    }

    /// Reads the whole topic, and returns the number of bytes read.
    async fn read_all(self) -> anyhow::Result<u64> {
        let (mut offset, mut bytes, bytes_max) = (0, 0, FETCH_BYTES);
        loop {
            let topics = vec![(
                TOPIC.into(),
                vec![FetchPartition {
                    offset,
                    bytes_max,
                    ..Default::default()
                }],
            )];
            let response = self
                .call(Fetch {
                    bytes_max,
                    topics,
                    ..Default::default()
                })
                .await?;
            let fetched = &response.topics[0].1[0];
            ensure!(fetched.code == Code::NONE, "{fetched:?}");
            bytes += fetched.batches.len() as u64;
            let mut rest = &fetched.batches[..];
            // A batch has its length at byte 8, and its count at byte 57.
            while !rest.is_empty() {
                offset += i64::from((&rest[57..]).get_u32());
                rest = rest
                    .get(12 + (&rest[8..]).get_u32() as usize..)
                    .context("a batch is truncated")?;
            }
            if offset >= fetched.end {
                return Ok(bytes);
            }
        }
    }
}

/// Reads the topic with `consumers` consumers, spread over the nodes. Returns their total MB per second, and that of
/// bare loopback connections for the same number of bytes.
pub async fn fetch(addresses: &[String], consumers: usize) -> anyhow::Result<(f64, f64)> {
    let (mut readers, mut pairs) = (Vec::new(), Vec::new());
    for address in addresses.iter().cycle().take(consumers) {
        readers.push(Connection::to(address).await?.read_all());
        pairs.push(loopback::pair().await?);
    }
    let (bytes, ours) = timed(readers).await?;
    let bare = pairs
        .into_iter()
        .map(|pair| loopback::through(pair, bytes / consumers as u64, FETCH_BYTES as usize));
    Ok((ours, timed(bare.collect()).await?.1))
}

async fn timed(readers: Vec<impl Future<Output = anyhow::Result<u64>> + Send + 'static>) -> anyhow::Result<(u64, f64)> {
    let began = Instant::now();
    let read = futures::future::try_join_all(readers.into_iter().map(tokio::spawn)).await?;
    let bytes = read.into_iter().sum::<anyhow::Result<u64>>()?;
    Ok((bytes, bytes as f64 / 1e6 / began.elapsed().as_secs_f64()))
}
