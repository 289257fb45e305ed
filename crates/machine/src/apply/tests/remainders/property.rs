//! The property that each version reads back what it last wrote, unless another version has since changed that value.
//!
//! A row has four fields, each with one of a few values. A conversion maps the values of each field arbitrarily, which
//! covers added and dropped fields, new enum values and lost precision. The model stores a row once for each layout.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::clusters::Clusters;
use super::*;

const VALUES: usize = 5;
const FIELDS: [(&str, &str); 4] = [("", "a"), ("", "b"), ("/inner", "c"), ("/inner", "d")];
const GENERATIONS: usize = 3;
const KEYS: usize = 3;

type Fields = [usize; 4];
type Mapping = [[usize; VALUES]; 4];

fn values() -> [Option<Value>; VALUES] {
    [
        None,
        Some(Value::Null),
        Some(json!(1.5)),
        Some(json!("x")),
        Some(json!([{"y": 1}])),
    ]
}

fn encode(fields: Fields) -> Value {
    let mut document = json!({"inner": {"fixed": true}});
    for ((parent, name), number) in FIELDS.into_iter().zip(fields) {
        if let Some(value) = values()[number].take() {
            document.pointer_mut(parent).unwrap()[name] = value;
        }
    }
    document
}

fn decode(document: &Value) -> Fields {
    FIELDS.map(|(parent, name)| {
        let value = document.pointer(parent).unwrap().get(name);
        values().iter().position(|it| it.as_ref() == value).unwrap()
    })
}

fn map(mapping: &Mapping, fields: Fields) -> Fields {
    std::array::from_fn(|field| mapping[field][fields[field]])
}

/// The way in which a version declares its conversion.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Notation {
    Shape,
    RenameWithShape,
    Programs,
    ProgramsWithKeys,
}

#[derive(Debug, Clone)]
struct Generation {
    notation: Notation,
    /// The conversions up and down.
    mappings: [Mapping; 2],
}

#[derive(Debug, Clone)]
enum Operation {
    Set {
        key: usize,
        field: usize,
        value: usize,
        expires: bool,
    },
    /// Deletes a row and creates it again in one command.
    Recreate(usize, Fields),
    Delete(usize),
    /// Lets all expiry times pass, and deletes the rows if the flag is set.
    Expire(bool),
    Work,
    Settle,
    /// Plans, switches or reverts, depending on the stage.
    Advance,
    /// Makes the new version trap on a write, which the old version then applies.
    Trap(usize, usize, usize),
    /// Aborts or finalizes, depending on the stage.
    End,
    /// Deploys the active layout again, as a hotfix or as a replacement, depending on the stage.
    Fix,
}

struct ModelRow {
    /// The fields in the old and in the new layout.
    views: [Fields; 2],
    expires_at: Option<u64>,
}

struct Model {
    shop: Shop,
    generations: Vec<Generation>,
    /// The number of finalized changes.
    finalized: usize,
    stage: Option<Stage>,
    /// The layout of the last finalized change.
    layout: Layout,
    /// The first version that was planned with the next layout.
    since: Option<Version>,
    rows: BTreeMap<usize, ModelRow>,
}

impl Model {
    fn new(level: Level, generations: Vec<Generation>) -> Model {
        let (migrate, program) = Model::code(generations.clone());
        Model {
            shop: Shop::new(level, &[table("t0", 1, &[])], migrate, program),
            generations,
            finalized: 0,
            stage: None,
            layout: Layout::new(&[table("t0", 1, &[])], &[]),
            since: None,
            rows: BTreeMap::new(),
        }
    }

    fn code(all: Vec<Generation>) -> (Migrate, Program) {
        let migrate: Migrate = Rc::new(move |_, (from, to), document| {
            let steps = (from..to).map(|it| (it, 0)).chain((to..from).rev().map(|it| (it, 1)));
            let mappings = steps.map(|(shape, way)| &all[usize::from(shape) - 1].mappings[way]);
            Some(encode(mappings.fold(decode(&document), |fields, it| map(it, fields))))
        });
        let convert = migrate.clone();
        let program = Rc::new(move |name: &str, input: Value| {
            let (key, document) = (input["key"].as_str().unwrap(), input["document"].clone());
            match name.split('-').collect::<Vec<_>>()[..] {
                ["key"] => json!(format!("{key}+")),
                ["unkey"] => json!(key.strip_suffix('+')),
                [_, from, to] => convert(0, (from.parse().unwrap(), to.parse().unwrap()), document).unwrap(),
                _ => panic!("{name}"),
            }
        });
        (migrate, program)
    }

    /// Returns 1 if the new layout is active, and 0 otherwise.
    fn side(&self) -> usize {
        usize::from(self.stage == Some(Stage::Switched))
    }

    fn notations(&self, side: usize) -> impl Iterator<Item = Notation> {
        self.generations[..self.finalized + side].iter().map(|it| it.notation)
    }

    fn table(&self, side: usize) -> String {
        format!("t{}", self.notations(side).filter(|it| *it != Notation::Shape).count())
    }

    fn key(&self, key: usize) -> String {
        let changes = self
            .notations(self.side())
            .filter(|it| *it == Notation::ProgramsWithKeys);
        format!("{key}{}", "+".repeat(changes.count()))
    }

    fn next_layout(&self) -> Layout {
        let (old, new) = (self.finalized as u16 + 1, self.finalized as u16 + 2);
        let (up, down) = (format!("map-{old}-{new}"), format!("map-{new}-{old}"));
        let (converts, directions) = match self.generations[self.finalized].notation {
            Notation::Shape => ((1..new).collect(), None),
            Notation::RenameWithShape => (vec![old], Some((programs("", ""), programs("", "")))),
            Notation::Programs => (vec![], Some((programs("", &up), programs("", &down)))),
            Notation::ProgramsWithKeys => (vec![], Some((programs("key", &up), programs("unkey", &down)))),
        };
        let moved = directions.map(|(forward, back)| table_move(&self.table(0), &self.table(1), forward, back));
        let since = self.since.unwrap_or_default();
        let moved = moved.map(|one| TableMove { since, ..one });
        Layout::new(&[table(&self.table(1), new, &converts)], moved.as_slice())
    }

    fn put(&mut self, key: usize, fields: Fields, expires: bool, mut writes: Vec<Value>) {
        let (side, table) = (self.side(), self.table(self.side()));
        let mapping = &self.generations[self.finalized].mappings[side];
        let mut views = [map(mapping, fields); 2];
        views[side] = fields;
        if let Some(row) = self.rows.get(&key) {
            let (before, after) = (map(mapping, row.views[side]), map(mapping, fields));
            for field in (0..FIELDS.len()).filter(|field| before[*field] == after[*field]) {
                views[1 - side][field] = row.views[1 - side][field];
            }
        }
        let expires_at = expires.then_some(self.shop.run.time + 1_000_000);
        writes.push(json!([table, self.key(key), encode(fields)]));
        writes.extend(expires_at.map(|at| json!([format!("{EXPIRY}{table}"), self.key(key), at])));
        self.shop.write(writes.into());
        self.rows.insert(key, ModelRow { views, expires_at });
    }

    fn set(&mut self, key: usize, field: usize, value: usize, expires: bool) {
        let mut fields = self.rows.get(&key).map_or([value; 4], |row| row.views[self.side()]);
        fields[field] = value;
        self.put(key, fields, expires, Vec::new());
    }

    fn deletion(&mut self, key: usize) -> Vec<Value> {
        self.rows.remove(&key);
        vec![json!([self.table(self.side()), self.key(key), null])]
    }

    fn step(&mut self, step: Step, stage: Option<Stage>) {
        self.shop.step(step);
        self.stage = stage;
    }

    fn perform(&mut self, operation: &Operation) {
        match (operation.clone(), self.stage) {
            (
                Operation::Set {
                    key,
                    field,
                    value,
                    expires,
                },
                _,
            ) => self.set(key, field, value, expires),
            (Operation::Recreate(key, fields), _) => {
                let deletion = self.deletion(key);
                self.put(key, fields, false, deletion);
            }
            (Operation::Delete(key), _) => {
                let deletion = self.deletion(key);
                self.shop.write(deletion.into());
            }
            (Operation::Expire(deletes), _) => {
                self.rows.retain(|_, row| row.expires_at.is_none());
                self.shop.run.time += 1_000_000;
                self.shop.apply(Body::Tick);
                if deletes {
                    self.shop.run_timers(self.shop.run.time);
                }
            }
            (Operation::Work, _) => _ = self.shop.work(),
            (Operation::Settle, _) => self.shop.settle(),
            (Operation::Advance, None) => {
                self.shop.plan(&self.next_layout());
                self.since.get_or_insert(Version(self.shop.version));
                self.stage = Some(Stage::Ready);
            }
            (Operation::Advance, Some(Stage::Ready)) => self.step(Step::Switch, Some(Stage::Switched)),
            (Operation::Advance, Some(_)) => self.step(Step::Revert, None),
            (Operation::Trap(key, field, value), Some(Stage::Switched)) => {
                (self.shop.code.broken, self.stage) = (Some(Version(self.shop.version)), None);
                self.set(key, field, value, false);
            }
            (Operation::End, Some(Stage::Ready)) => self.step(Step::Abort, None),
            (Operation::End, Some(_)) if self.finalized + 1 < GENERATIONS => self.finalize(),
            (Operation::Fix, _) if !self.shop.catalog().has(Feature::Replacements) => {}
            (Operation::Fix, None) => self.shop.deploy(&self.layout),
            (Operation::Fix, Some(Stage::Switched)) => {
                let fix = self.shop.plan_replacement(&self.next_layout());
                while self.shop.prepare() {}
                assert_eq!(self.shop.run.step(fix, Step::Switch), "done");
            }
            (Operation::Trap(..) | Operation::End | Operation::Fix, _) => {}
        }
    }

    fn finalize(&mut self) {
        self.step(Step::Finalize, None);
        (self.layout, self.since) = (self.next_layout(), None);
        self.finalized += 1;
        for row in self.rows.values_mut() {
            row.views = [
                row.views[1],
                map(&self.generations[self.finalized].mappings[0], row.views[1]),
            ];
        }
    }

    fn agrees(&self) -> Result<(), TestCaseError> {
        let expected = self
            .rows
            .iter()
            .map(|(key, row)| (self.key(*key), encode(row.views[self.side()])));
        prop_assert_eq!(self.shop.rows(&self.table(self.side())), expected.collect::<Value>());
        Ok(())
    }
}

fn check(level: Level, generations: Vec<Generation>, operations: &[Operation]) -> Result<(), TestCaseError> {
    let mut model = Model::new(level, generations);
    for operation in operations {
        model.perform(operation);
        model.agrees()?;
    }
    (0..KEYS).for_each(|key| model.perform(&Operation::Delete(key)));
    model.shop.settle();
    let left = (model.shop.run.rows.rows.iter()).find(|((table, _), _)| table.is_allocatable());
    prop_assert_eq!(left, None, "remainders are deleted with their rows");
    let catalog = model.shop.catalog();
    prop_assert_eq!(&Catalog::from_bytes(&catalog.to_bytes()).unwrap(), catalog);
    Ok(())
}

/// Checks the first generation with a cluster for each version. Each step of a change is a cutover instead.
fn check_clusters(level: Level, generations: Vec<Generation>, operations: &[Operation]) -> Result<(), TestCaseError> {
    let mut model = Model::new(level, generations.clone());
    let has_conversion = matches!(generations[0].notation, Notation::Shape | Notation::RenameWithShape);
    let (migrate, program) = Model::code(generations);
    let mut clusters = Clusters::new([level; 2], [&model.layout, &model.next_layout()], migrate, program);
    let (mut is_rescanned, mut old_writes) = (false, BTreeMap::<_, usize>::new());
    for operation in operations.iter().chain(&[Operation::Advance, Operation::Advance]) {
        match operation {
            Operation::Advance | Operation::Trap(..) => {
                clusters.switch();
                is_rescanned &= has_conversion;
                model.stage = model.stage.is_none().then_some(Stage::Switched);
            }
            Operation::Work | Operation::Settle | Operation::End => clusters.catch_up(),
            // A scan misses the writes between two states, so it must follow a single one.
            Operation::Fix => {
                clusters.catch_up();
                is_rescanned = has_conversion || model.side() == 1;
            }
            write => {
                clusters.serving.run.time = clusters.serving.run.time.max(clusters.following.run.time);
                std::mem::swap(&mut model.shop, &mut clusters.serving);
                let is_update = matches!(write, Operation::Set { key, .. } if model.rows.contains_key(key));
                let is_update = is_update || matches!(write, Operation::Delete(_));
                if let (Operation::Set { key, field, .. }, 0) = (write, model.side()) {
                    *old_writes.entry((*key, *field)).or_default() += 1;
                }
                model.perform(write);
                std::mem::swap(&mut model.shop, &mut clusters.serving);
                if std::mem::take(&mut is_rescanned) && is_update {
                    clusters.trim_journal();
                    clusters.catch_up();
                }
            }
        }
        std::mem::swap(&mut model.shop, &mut clusters.serving);
        model.agrees()?;
        std::mem::swap(&mut model.shop, &mut clusters.serving);
    }
    // The first cluster must be able to upgrade without the second.
    if model.side() == 1 {
        clusters.switch();
    }
    let time = clusters.serving.run.time.max(clusters.following.run.time);
    (model.shop, model.stage) = (clusters.into_serving(), None);
    model.shop.run.time = time;
    // It lacks the conversions, so it cannot evaluate every value that a field has had.
    for ((key, _), _) in old_writes.into_iter().filter(|(_, count)| has_conversion && *count > 1) {
        model.perform(&Operation::Delete(key));
    }
    (0..2).for_each(|_| model.perform(&Operation::Advance));
    model.agrees()
}

fn generations() -> impl Strategy<Value = Vec<Generation>> {
    let field = prop_oneof![
        Just([0, 1, 2, 3, 4]),
        (0..VALUES).prop_map(|constant| [constant; VALUES]),
        prop::array::uniform(0..VALUES),
    ];
    let notation = prop_oneof![
        3 => Just(Notation::Shape),
        1 => Just(Notation::RenameWithShape),
        1 => Just(Notation::Programs),
        1 => Just(Notation::ProgramsWithKeys),
    ];
    let generation = (notation, prop::array::uniform(prop::array::uniform(field)));
    prop::collection::vec(
        generation.prop_map(|(notation, mappings)| Generation { notation, mappings }),
        GENERATIONS,
    )
}

fn operations() -> impl Strategy<Value = Vec<Operation>> {
    let change = || (0..KEYS, 0..FIELDS.len(), 0..VALUES);
    let set = |((key, field, value), expires)| Operation::Set {
        key,
        field,
        value,
        expires,
    };
    let operation = prop_oneof![
        12 => (change(), prop::bool::weighted(0.2)).prop_map(set),
        1 => (0..KEYS, prop::array::uniform(0..VALUES)).prop_map(|(key, fields)| Operation::Recreate(key, fields)),
        1 => (0..KEYS).prop_map(Operation::Delete),
        1 => any::<bool>().prop_map(Operation::Expire),
        3 => Just(Operation::Work),
        1 => Just(Operation::Settle),
        10 => Just(Operation::Advance),
        2 => change().prop_map(|(key, field, value)| Operation::Trap(key, field, value)),
        2 => Just(Operation::End),
        3 => Just(Operation::Fix),
    ];
    prop::collection::vec(operation, 0..80)
}

pub(super) fn config() -> ProptestConfig {
    let mut config = ProptestConfig {
        failure_persistence: None,
        ..ProptestConfig::default()
    };
    if config.rng_seed == RngSeed::Random {
        config.rng_seed = RngSeed::Fixed(1);
    }
    config
}

proptest! {
    #![proptest_config(config())]

    #[test]
    fn each_version_reads_back_its_writes(generations in generations(), operations in operations()) {
        check(LEVEL_MAX, generations, &operations)?;
    }

    #[test]
    fn each_cluster_reads_back_its_writes(generations in generations(), operations in operations()) {
        check_clusters(LEVEL_MAX, generations, &operations)?;
    }
}

#[test]
fn property_fails_without_remainders() {
    for check in [check, check_clusters] {
        let mut runner = proptest::test_runner::TestRunner::new(ProptestConfig {
            max_shrink_iters: 0,
            ..config()
        });
        let result = runner.run(&(generations(), operations()), |(generations, operations)| {
            check(Level(3), generations, &operations)
        });
        assert!(result.unwrap_err().to_string().contains("left == right"));
    }
}
