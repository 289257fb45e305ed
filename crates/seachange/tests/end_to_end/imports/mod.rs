//! Exports, and imports from files and from etcd.

mod deletions;
mod etcd;
mod files;
mod policy;

use bytes::Bytes;
use client::wire::{ExportParameters, ExtendedMigrationRow};
use client::{Admin, Options};
use environment::Environment;
use seachange::demo::local_cluster::LocalCluster;

use crate::binary::{CommandLine, cluster};

/// A cluster of one node, with its clients and a directory for files.
struct Site {
    cluster: LocalCluster,
    environment: Environment,
    line: CommandLine,
    admin: Admin,
    directory: tempfile::TempDir,
}

impl Site {
    async fn start() -> Site {
        let (cluster, environment) = cluster(1).await;
        Site::of(cluster, environment)
    }

    fn of(cluster: LocalCluster, environment: Environment) -> Site {
        Site {
            line: CommandLine::of(&cluster),
            admin: Admin::new(environment.clone(), Options::new(cluster.addresses())).unwrap(),
            directory: tempfile::tempdir().unwrap(),
            cluster,
            environment,
        }
    }

    /// Writes a file, and returns its path.
    fn file(&self, name: &str, text: &str) -> String {
        let path = self.directory.path().join(name);
        std::fs::write(&path, text).unwrap();
        path.display().to_string()
    }

    async fn rows(&self, application: &str, table: &str) -> Vec<ExtendedMigrationRow> {
        let (mut rows, mut parameters) = (Vec::new(), ExportParameters::default());
        loop {
            let page = self.admin.export_rows(application, table, &parameters).await.unwrap();
            rows.extend(page.rows);
            parameters.cursor = page.next;
            if parameters.cursor.is_none() {
                return rows;
            }
        }
    }

    async fn keys(&self, application: &str, table: &str) -> Vec<Bytes> {
        self.rows(application, table)
            .await
            .into_iter()
            .map(|row| row.key)
            .collect()
    }
}

/// Returns the arguments of an import.
fn import<'a>(from: &'a str, application: &'a str, flags: &[&'a str]) -> Vec<&'a str> {
    [&["migrate", "start", "--from", from, "--app", application], flags].concat()
}
