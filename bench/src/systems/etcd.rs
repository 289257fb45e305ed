use std::path::Path;

use anyhow::Context;
use etcd_client::{Certificate, Client, ConnectOptions, Identity, KvClient, TlsOptions};

use super::{Address, Programs, Site, Tls, command};
use crate::processes::{Process, until};

pub async fn start(
    programs: &Programs,
    place: &Path,
    nodes: &mut Vec<Process>,
    sites: &[Site],
    tls: Option<&Tls>,
) -> anyhow::Result<Address> {
    let scheme = if tls.is_some() { "https" } else { "http" };
    let url = |address: &str| format!("{scheme}://{address}");
    let advertised = |site: &Site| url(site.advertised_peer.as_ref().unwrap_or(&site.peer));
    let member = |(number, site)| format!("n{number}={}", advertised(site));
    let members: Vec<String> = sites.iter().enumerate().map(member).collect();
    for (number, site) in sites.iter().enumerate() {
        let mut serve = command(programs, &programs.etcd);
        serve
            .args(["--name", &format!("n{number}"), "--data-dir"])
            .arg(place.join(number.to_string()));
        serve.args([
            "--listen-client-urls",
            &url(&site.http),
            "--advertise-client-urls",
            &url(&site.http),
        ]);
        serve.args(["--listen-peer-urls", &url(&site.peer)]);
        serve.args(["--initial-advertise-peer-urls", &advertised(site)]);
        serve.args([
            "--initial-cluster",
            &members.join(","),
            "--initial-cluster-state",
            "new",
        ]);
        // A run exceeds the default quota of 2 GiB.
        serve.args([
            "--quota-backend-bytes",
            &(8_u64 << 30).to_string(),
            "--log-level",
            "error",
        ]);
        if let Some(tls) = tls {
            for port in ["", "peer-"] {
                serve.arg(format!("--{port}client-cert-auth"));
                for (flag, file) in [("trusted-ca", "ca.crt"), ("cert", "node.crt"), ("key", "node.key")] {
                    serve.arg(format!("--{port}{flag}-file")).arg(tls.file(file));
                }
            }
        }
        nodes.push(Process::start(serve, &place.join(format!("{number}.log")))?);
    }
    let all: Vec<String> = sites.iter().map(|site| url(&site.http)).collect();
    until("etcd", async || {
        let mut client = Client::connect(&all, tls.map(options).transpose()?).await?;
        client.put("ready", "yes", None).await?;
        Ok(())
    })
    .await?;
    Ok(Address::Etcd(all))
}

pub async fn connect(urls: &[String], tls: Option<&Tls>, leader_alone: bool) -> anyhow::Result<KvClient> {
    let asked = if leader_alone {
        vec![urls[leader(urls, tls).await?].clone()]
    } else {
        urls.to_vec()
    };
    Ok(Client::connect(asked, tls.map(options).transpose()?).await?.kv_client())
}

pub async fn leader(urls: &[String], tls: Option<&Tls>) -> anyhow::Result<usize> {
    for (number, url) in urls.iter().enumerate() {
        let mut client = Client::connect([url], tls.map(options).transpose()?).await?;
        let status = client.status().await?;
        let itself = status.header().context("etcd's response has no header")?.member_id();
        if status.leader() == itself {
            return Ok(number);
        }
    }
    anyhow::bail!("etcd has no leader")
}

fn options(tls: &Tls) -> anyhow::Result<ConnectOptions> {
    let read = |name| std::fs::read(tls.file(name));
    let tls = TlsOptions::new()
        .ca_certificate(Certificate::from_pem(read("ca.crt")?))
        .identity(Identity::from_pem(read("client.crt")?, read("client.key")?));
    Ok(ConnectOptions::new().with_tls(tls))
}
