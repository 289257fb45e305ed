//! Two clusters that run different versions, and a driver for the migrations between them.

use super::*;
use crate::apply::tests::migration_fixtures as fixtures;
use crate::migration::model::journal::{ControlJournal, JournalStep, journal_of};
use crate::migration::model::mapping::Mapping;
use crate::migration::model::replication::{Replicate, Replication, ReplicationOptions, ReplicationVerdict};

pub(super) struct Clusters {
    pub(super) serving: Shop,
    pub(super) following: Shop,
    tables: Vec<MigrationTable>,
    mapping: Mapping,
    pub(super) mirrors_source: bool,
    /// The migration that runs in the following cluster.
    change: ChangeId,
}

/// Returns a direction with a jq program in place of each query.
fn as_jq(direction: &Direction) -> Direction {
    let [key, document] = [&direction.key, &direction.document].map(|program| match program.clone()? {
        MoveProgram::Query { name } => Some(MoveProgram::Jq { text: name }),
        other => Some(other),
    });
    Direction { key, document }
}

impl Clusters {
    /// Starts to migrate from version 1, which has the first layout, to version 2.
    pub(super) fn new(levels: [Level; 2], layouts: [&Layout; 2], migrate: Migrate, program: Program) -> Clusters {
        let [serving, following] = [0, 1].map(|side| {
            let mut layout = layouts[side].clone();
            layout.contract.moves.clear();
            let mut shop = Shop::new(levels[side], &layout.tables, migrate.clone(), program.clone());
            (shop.run, shop.version) = (Run::of(ClusterId(7 + side as u64), levels[side]), side as u32);
            shop.run.install_transform();
            layout.finalize = true;
            shop.upgrade(&layout);
            shop
        });
        let moves = layouts[1].contract.moves.iter().map(|one| TableMove {
            since: Version(2),
            forward: as_jq(&one.forward),
            back: as_jq(&one.back),
            ..one.clone()
        });
        let tables = layouts[0].tables.iter().map(|it| fixtures::table(&it.name, &it.name));
        let mut clusters = Clusters {
            serving,
            following,
            tables: tables.collect(),
            mapping: Mapping {
                moves: moves.collect(),
                ..Mapping::default()
            },
            mirrors_source: true,
            change: ChangeId(0),
        };
        clusters.follow(None);
        clusters
    }

    fn follow(&mut self, since: Option<Index>) {
        let source = self.serving.catalog();
        let plan = PlanMigration {
            cluster: source.cluster.id,
            since,
            ..fixtures::plan(self.tables.clone())
        };
        let options = ReplicationOptions {
            source_history: source.history().unwrap().0,
            mirrors_source: self.mirrors_source,
            ..ReplicationOptions::default()
        };
        let (mapping, cluster) = (self.mapping.clone(), self.following.catalog().cluster.id);
        let body = Body::Replicate(Replicate::Plan { plan, options, mapping });
        self.change = fixtures::planned(self.following.run.control(body));
        self.serving.control_journal(JournalStep::AddReader { cluster });
        self.complete_digests();
    }

    /// Replaces the migration with one that passes every row through a jq program.
    pub(super) fn transform_with(&mut self, program: &str) {
        self.stop();
        for table in &mut self.tables {
            table.program = program.into();
        }
        self.follow(None);
    }

    /// Makes the first migration that of a whole application, whose target runs no commands.
    pub(super) fn follow_whole_application(&mut self) {
        let change = self.following.run.machine.catalog_mut().changes.get_mut(&self.change);
        if let Subject::Migration(migration) = &mut change.unwrap().subject {
            migration.plan.whole = true;
        }
    }

    fn complete_digests(&mut self) {
        for shop in [&mut self.serving, &mut self.following] {
            while shop.catalog().journals["notes"].needs_backfill {
                shop.control_journal(JournalStep::Backfill);
            }
        }
    }

    /// Applies pages until the copy is verified.
    #[track_caller]
    pub(super) fn catch_up(&mut self) {
        while self.apply_page(usize::MAX) {}
        let (state, catalog) = (self.replication(), self.following.catalog());
        assert!(
            catalog.page_request(self.change, 1).is_some(),
            "stuck: {:?}",
            catalog.changes[&self.change]
        );
        assert!(matches!(state.verdict, ReplicationVerdict::Equal { .. }), "{state:?}");
    }

    /// Returns `false` if the migration is current or stuck.
    pub(super) fn apply_page(&mut self, changes_max: usize) -> bool {
        self.complete_digests();
        let (source, change) = (&self.serving, self.change);
        self.following.run.time = self.following.run.time.max(source.run.time);
        let Some(request) = self.following.catalog().page_request(change, 2) else {
            return false;
        };
        let pending = source.run.machine.source_page("notes", &request, &source.run.rows);
        let pending = pending.unwrap();
        let (stream, offsets) = pending.events_needed();
        let events = source.run.rows.events.iter();
        let events = events.filter(|(name, event)| *name == stream && offsets.contains(&event.offset));
        let events: Vec<Event> = events.take(changes_max).map(|(_, event)| event.clone()).collect();
        let page = pending.finish(Some(&events), &mut source.code()).unwrap();
        let has_news = self.following.catalog().has_news(change, &page);
        if has_news {
            let output = (self.following).apply(Body::Replicate(Replicate::Page { change, request, page }));
            assert!(matches!(output, Output::Decision(Decision::Done { .. })), "{output:?}");
        }
        has_news
    }

    /// Applies pages until a row blocks the migration, skips that row, and returns its key.
    pub(super) fn skip_stuck_row(&mut self) -> Bytes {
        while self.apply_page(usize::MAX) {}
        let (_, key) = self.replication().last_stuck.clone().unwrap();
        self.following.run.control(Body::ControlMigration(ControlMigration {
            change: self.change,
            paused: None,
            rate: None,
            skip: true,
            source_error: None,
        }));
        key
    }

    /// Makes the following cluster take over, and starts the migration in the opposite direction.
    #[track_caller]
    pub(super) fn switch(&mut self) {
        self.catch_up();
        self.following.take_over(&mut self.serving, &[]).unwrap();
        std::mem::swap(&mut self.serving, &mut self.following);
        (self.tables, self.mapping) = self.mapping.reverse(&self.tables).unwrap();
        self.follow(Some(self.serving.run.machine.applied()));
    }

    /// Discards the changes that the following cluster has not read, so that it scans the tables again.
    pub(super) fn trim_journal(&mut self) {
        let end = self.serving.run.machine.streams().get(&journal_of("notes")).copied();
        let starts = end.map(|end| (journal_of("notes"), end)).into_iter().collect();
        self.serving.run.control(Body::TrimStreams(TrimStreams { starts }));
    }

    /// Stops the migration, which removes its reader from the source's journal.
    pub(super) fn stop(&mut self) {
        assert_eq!(self.following.run.step(self.change, Step::Abort), "done");
        let cluster = self.following.catalog().cluster.id;
        self.serving.control_journal(JournalStep::RemoveReader { cluster });
    }

    /// Stops a reverse migration that runs moves backward, and continues it after `meanwhile`.
    pub(super) fn interrupt(&mut self, meanwhile: impl FnOnce(&mut Clusters)) {
        assert_eq!(self.following.run.step(self.change, Step::Abort), "done");
        meanwhile(self);
        let source = self.serving.catalog().cluster.id;
        let stopped = self.following.catalog().backward_migrations(source, "notes").next();
        let since = stopped.unwrap().2.since;
        self.follow(since);
    }

    /// Returns the state of the running migration.
    pub(super) fn replication(&self) -> &Replication {
        &self.following.catalog().replications[&self.change]
    }

    /// Finalizes the last cutover, and discards the following cluster.
    pub(super) fn into_serving(mut self) -> Shop {
        self.finalize();
        self.serving
    }

    pub(super) fn finalize(&mut self) {
        let mut changes = self.serving.catalog().changes.iter();
        let (&takeover, _) = changes
            .rfind(|(_, it)| matches!(it.subject, Subject::Takeover(_)))
            .unwrap();
        assert_eq!(self.serving.run.step(takeover, Step::Finalize), "done");
        self.serving.settle();
    }
}

impl Shop {
    fn control_journal(&mut self, step: JournalStep) {
        let application = "notes".into();
        self.run
            .control(Body::ControlJournal(ControlJournal { application, step }));
    }
}
