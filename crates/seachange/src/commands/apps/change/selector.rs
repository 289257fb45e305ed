//! The argument that names a change.

use std::str::FromStr;

use client::Admin;
use client::wire::Stage;
use machine::manifest::is_name;

use crate::cli::exit::CliError;

#[derive(Debug, Clone)]
pub enum Selector {
    Id(u64),
    Application(String),
}

impl FromStr for Selector {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if is_name(text) {
            return Ok(Selector::Application(text.to_owned()));
        }
        text.parse()
            .map(Selector::Id)
            .map_err(|_| "expected a number or an application's name; seachange change list shows the ids")
    }
}

impl Selector {
    /// Selects the newest upcoming change, or else the newest open one, or else the last one.
    pub async fn latest(&self, admin: &Admin) -> anyhow::Result<u64> {
        self.find(admin, "change", |_| true).await
    }

    pub async fn open(&self, admin: &Admin) -> anyhow::Result<u64> {
        self.find(admin, "open change", |stage| !stage.is_final()).await
    }

    pub async fn switched(&self, admin: &Admin) -> anyhow::Result<u64> {
        self.find(admin, "open change that has switched", |stage| stage == Stage::Switched)
            .await
    }

    async fn find(&self, admin: &Admin, what: &str, is_wanted: fn(Stage) -> bool) -> anyhow::Result<u64> {
        let name = match self {
            Selector::Id(id) => return Ok(*id),
            Selector::Application(name) => name,
        };
        let changes = admin
            .changes()
            .await?
            .changes
            .into_iter()
            .filter(|it| it.application == *name && is_wanted(it.stage));
        let missing = || {
            CliError::failed(
                format!("{name} has no {what}"),
                "seachange change list shows the changes.",
            )
            .with_code("unknown_change")
        };
        Ok(changes
            .max_by_key(|it| {
                (
                    !it.stage.is_final(),
                    matches!(it.stage, Stage::Preparing | Stage::Ready),
                    it.id,
                )
            })
            .ok_or_else(missing)?
            .id)
    }
}
