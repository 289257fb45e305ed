//! Posts change their account under both versions, while a migration groups them by account and keeps each account's totals.
//! Each version must read back what it last wrote, and the totals must match the posts.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;

const ACCOUNTS: [&str; 3] = ["a", "b", "c"];

#[derive(Debug, Clone, Copy, Default)]
struct Post {
    account: usize,
    amount: u64,
    /// The values that only the old and only the new version has.
    own: [u64; 2],
}

#[derive(Debug, Clone, Copy)]
enum Edit {
    Delete,
    Recreate,
    Move,
    Amount,
    Own,
    MoveAndOwn,
}

#[derive(Debug, Clone)]
enum Action {
    /// One command. Each edit has the number of a post, and a choice.
    Write(Vec<(Edit, u8, usize)>),
    /// Plans, switches or reverts.
    Advance,
    Abort,
    Work(usize),
}

#[derive(Default)]
struct Model {
    is_new: bool,
    posts: BTreeMap<String, Post>,
    fresh: u64,
}

impl Model {
    fn post(&self, post: &Post) -> Value {
        let own = if self.is_new { "new" } else { "old" };
        json!({"account": ACCOUNTS[post.account], "amount": post.amount, own: post.own[usize::from(self.is_new)]})
    }

    fn account(&self, account: usize) -> Value {
        let posts = self.posts.iter().filter(|(_, it)| it.account == account);
        let amounts = posts.clone().map(|(_, it)| it.amount);
        let first = posts
            .clone()
            .min_by_key(|(key, it)| (it.amount, *key))
            .map(|(key, _)| key);
        let totals = json!([
            posts.count(),
            amounts.clone().sum::<u64>(),
            amounts.clone().min(),
            amounts.max(),
            first
        ]);
        if self.is_new {
            json!({"totals": totals})
        } else {
            json!({})
        }
    }

    fn command(&mut self, edits: Vec<(Edit, u8, usize)>) -> Value {
        let (mut writes, accounts) = (Vec::new(), [0, 1, 2].map(|it| self.account(it)));
        let mut edited = BTreeSet::new();
        for (edit, number, choice) in edits.into_iter().filter(|it| edited.insert(it.1)) {
            let key = format!("p{number}");
            if let Edit::Delete | Edit::Recreate = edit {
                self.posts.remove(&key);
                writes.push(json!(["posts", key, null]));
            }
            if let Edit::Delete = edit {
                continue;
            }
            self.fresh += 1;
            let mut post = self.posts.get(&key).copied().unwrap_or_default();
            if let Edit::Move | Edit::MoveAndOwn | Edit::Recreate = edit {
                post.account = choice;
            }
            match edit {
                Edit::Amount => post.amount = choice as u64,
                Edit::Own | Edit::MoveAndOwn => post.own[usize::from(self.is_new)] = self.fresh,
                _ => {}
            }
            writes.push(json!(["posts", key, self.post(&post)]));
            self.posts.insert(key, post);
        }
        let changed = (0..3).filter(|it| self.account(*it) != accounts[*it]);
        writes.extend(changed.map(|it| json!(["accounts", ACCOUNTS[it], self.account(it)])));
        writes.into()
    }

    #[track_caller]
    fn check(&self, shop: &Shop) {
        let posts = self.posts.iter().map(|(key, it)| (key.clone(), self.post(it)));
        assert_eq!(shop.rows("posts"), posts.collect::<Value>());
        assert_eq!(
            shop.rows("accounts"),
            (0..3).map(|it| (ACCOUNTS[it], self.account(it))).collect::<Value>()
        );
    }
}

fn action() -> impl Strategy<Value = Action> {
    use Edit::*;
    let edit = (
        prop::sample::select(&[Delete, Recreate, Move, Move, Amount, Own, Own, MoveAndOwn]),
        0..4_u8,
        0..3_usize,
    );
    prop_oneof![
        10 => prop::collection::vec(edit, 1..4).prop_map(Action::Write),
        5 => Just(Action::Advance),
        1 => Just(Action::Abort),
        4 => (1..9_usize).prop_map(Action::Work),
    ]
}

fn run(actions: Vec<Action>) {
    let (mut shop, mut model, mut is_planned) = (shop(), Model::default(), false);
    shop.write(ACCOUNTS.map(|it| json!(["accounts", it, {}])).into());
    for action in actions {
        match action {
            Action::Write(edits) => shop.write(model.command(edits)),
            Action::Advance if model.is_new || std::mem::take(&mut is_planned) => {
                shop.step(if model.is_new { Step::Revert } else { Step::Switch });
                model.is_new = !model.is_new;
            }
            Action::Advance => {
                shop.plan(&layout(&[counter(&[("posts", "field:account")])]));
                is_planned = true;
            }
            Action::Abort if std::mem::take(&mut is_planned) => shop.step(Step::Abort),
            Action::Abort => {}
            Action::Work(entries) => (0..entries).for_each(|_| _ = shop.work()),
        }
        model.check(&shop);
    }
    assert_eq!(shop.retained(Purpose::Displaced), [""; 0]);
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(51), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn values_follow_rows_and_totals_match(actions in prop::collection::vec(action(), 1..60)) {
        run(actions);
    }
}
