//! An administrator changes the topic defaults, and narrows the ACLs of principals.

use anyhow::Context as _;
use client::HttpRequest;
use client::wire::TokenMade;
use credentials::scram::{Login, Mechanism};
use kafka::messages::{
    Acl, CreateAcls, DeleteAcls, DescribeAcls, DescribeConfigs, Metadata, Resource, SaslAuthenticate, SaslHandshake,
};
use machine::AclOperation::{All, Describe, Read};
use serde_json::json;

use super::connection::{Connection, accept};
use super::{TOPIC, create};
use crate::oracles::watch::Finding;
use crate::workloads::context::{Context, ensure, post_json};
use crate::workloads::tokens::{bootstrap, with_token};

const OPTION: &str = "retention.bytes";

pub(in crate::workloads) async fn run(context: &Context) -> Result<(), Finding> {
    let secret = bootstrap(context).await?;
    context.retry(|| create(context, TOPIC, 1, &[])).await;
    context.retry(|| create(context, "explicit", 1, &[(OPTION, "1")])).await;
    let mut defaults: HttpRequest = post_json("/v1/topic-defaults", &json!({"configs": {OPTION: "2"}}));
    defaults.method = "PATCH".parse().map_err(|_| ("set-up", "invalid method".to_owned()))?;
    context.retry(|| context.send(&defaults)).await;
    while !context.should_stop() {
        let values = context.retry(|| read_option(context)).await;
        ensure(values == ["2", "1"], "topics inherit only unset configs", || {
            format!("{values:?}")
        })?;
        let operations = context.retry(|| narrow(context, &secret)).await;
        ensure(
            operations == 1 << Read as i32 | 1 << Describe as i32,
            "ACLs are deleted as given",
            || format!("{operations:b}"),
        )?;
        context.complete();
        context.pause().await;
    }
    Ok(())
}

async fn read_option(context: &Context) -> anyhow::Result<Vec<String>> {
    let resources = [TOPIC, "explicit"]
        .map(|name| {
            (
                Resource {
                    kind: 2,
                    name: name.to_owned(),
                },
                Some(vec![OPTION.to_owned()]),
            )
        })
        .into();
    let response = Connection::to_any(context)
        .await?
        .call(&DescribeConfigs {
            resources,
            ..DescribeConfigs::default()
        })
        .await?;
    response
        .resources
        .into_iter()
        .map(|mut it| Ok(it.configs.pop().context("DescribeConfigs failed")?.value))
        .collect()
}

/// Replaces All with Read, and returns the operations that remain. Each attempt has a new principal, so a late entry does not affect it.
async fn narrow(context: &Context, secret: &str) -> anyhow::Result<i32> {
    let name = format!("user-{:x}", context.below(u64::MAX));
    let token: TokenMade = context
        .send(&with_token(
            &post_json("/v1/tokens", &json!({"principal": name})),
            secret,
        ))
        .await?
        .json()?;
    let acl = |operation| {
        Acl::of(
            &name.as_str().into(),
            &machine::Acl {
                resource: machine::AclResource::Topic,
                name: TOPIC.to_owned(),
                is_prefix: false,
                operation,
            },
        )
    };
    let mut broker = Connection::to_any(context).await?;
    authenticate(&mut broker, "administrator", secret).await?;
    for outcome in broker
        .call(&CreateAcls {
            acls: vec![acl(All), acl(Read)],
        })
        .await?
        .outcomes
    {
        accept("CreateAcls", outcome.code)?;
    }
    let (_, deleted) = broker
        .call(&DeleteAcls {
            filters: vec![acl(All)],
        })
        .await?
        .filters
        .pop()
        .unwrap_or_default();
    accept(
        "DeleteAcls",
        deleted.first().context("DeleteAcls found nothing")?.0.code,
    )?;
    // This catches the node up, whereas Metadata may be stale.
    let remaining = broker.call(&DescribeAcls { filter: acl(Read) }).await?;
    accept("DescribeAcls", remaining.outcome.code)?;
    // The broker closes the connection of a principal without any permission.
    if remaining.resources.is_empty() {
        return Ok(0);
    }
    authenticate(&mut broker, &name, &token.token).await?;
    let request = Metadata {
        topics: Some(vec![TOPIC.into()]),
        with_topic_operations: true,
        ..Metadata::default()
    };
    Ok(broker
        .call(&request)
        .await?
        .topics
        .pop()
        .context("Metadata lists no topic")?
        .operations)
}

async fn authenticate(broker: &mut Connection, name: &str, secret: &str) -> anyhow::Result<()> {
    accept(
        "SaslHandshake",
        broker
            .call(&SaslHandshake {
                mechanism: "SCRAM-SHA-256".to_owned(),
            })
            .await?
            .code,
    )?;
    let (login, first) = Login::begin(name, "nonce".to_owned());
    let challenge = broker.call(&SaslAuthenticate { bytes: first.into() }).await?.bytes;
    let (last, _) = login
        .respond(Mechanism::Sha256, secret, &String::from_utf8_lossy(&challenge))
        .context("the challenge is invalid")?;
    accept(
        "SaslAuthenticate",
        broker
            .call(&SaslAuthenticate { bytes: last.into() })
            .await?
            .outcome
            .code,
    )
}
