//! The policy of an HTTP route, and the lookup of a request's route. The table itself is in [`crate::api::routes`].

use axum::http::{HeaderValue, Method, header};
use axum::response::Response;

/// The prefix of the versioned API. A later release may have routes below it that this release lacks.
pub(crate) const API_PREFIX: &str = "/v1/";

/// One row of the route table.
#[derive(Debug)]
pub(crate) struct Route {
    pub method: Method,
    /// The path, in which a name in braces stands for one segment.
    pub pattern: &'static str,
    pub scope: Scope,
    pub priority: Priority,
    pub traffic: Traffic,
}

/// The process or cluster that handles a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    /// The node or gateway that receives it.
    Process,
    /// The cluster that receives it, even after a cutover.
    Local,
    /// The cluster that serves clients. A read waits while a cutover is undecided.
    Serving,
    /// Like `Serving`, but a read does not wait, because a cutover does not copy the state that it shows.
    Metadata,
    /// The serving cluster, and then the other clusters of its migrations. The handler contacts them.
    Both,
}

impl Scope {
    /// Returns whether a write belongs in the successor's log after a cutover.
    pub fn follows_cutover(self) -> bool {
        match self {
            Scope::Serving | Scope::Metadata | Scope::Both => true,
            Scope::Process | Scope::Local => false,
        }
    }
}

/// A request's access to the reserved connection slots while all other slots are in use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Priority {
    /// A short request of an operator or a supervisor. It may use any reserved slot.
    Operator,
    /// A slow or large request that an operator's command needs. Such requests share half of the reserved slots.
    Bulk,
    /// A request that waits for an ordinary slot.
    Ordinary,
}

/// The kind of work that a request represents.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Traffic {
    /// Commands for an application. They are traced, and count as client activity.
    Commands,
    /// Any other read or write of rows, documents or blobs. It counts as client activity.
    Data,
    /// A response that can stay open indefinitely. Invariant: its priority is [`Priority::Ordinary`].
    Stream,
    /// Administration, monitoring and bookkeeping.
    Control,
}

/// The result of looking up a request in the [`RouteTable`]. The checks and the handler all use the same result, so they
/// cannot disagree about the route.
#[derive(Clone, Copy)]
pub(crate) struct RouteMatch {
    /// The pattern that matches the path, even if it has no route for the method.
    pub path: Option<&'static PathPattern>,
    /// The route's position in the table.
    pub position: Option<usize>,
    pub route: Option<&'static Route>,
}

impl RouteMatch {
    /// Returns the request's label in metrics and logs. It is the pattern, because a path can contain user data.
    pub fn label(self) -> &'static str {
        self.path.map_or("none", |path| path.text)
    }

    /// Adds the `Allow` header if the path does not support the request's method.
    pub fn add_allow_header(self, response: &mut Response) {
        if let (Some(path), None) = (self.path, self.route)
            && let Ok(methods) = HeaderValue::try_from(path.methods.join(","))
        {
            response.headers_mut().entry(header::ALLOW).or_insert(methods);
        }
    }
}

/// The pattern of one or more routes.
pub(crate) struct PathPattern {
    pub text: &'static str,
    /// The segment number and the name, in braces, of each parameter.
    parameters: Vec<(usize, &'static str)>,
    methods: Vec<&'static str>,
    /// The positions of the routes in the table.
    positions: Vec<usize>,
}

impl PathPattern {
    pub fn new(text: &'static str) -> PathPattern {
        let segments = text.split('/').enumerate();
        PathPattern {
            text,
            parameters: segments.filter(|(_, name)| name.starts_with('{')).collect(),
            methods: Vec::new(),
            positions: Vec::new(),
        }
    }

    /// Returns the name and the percent-encoded value of each parameter in a matching path.
    pub fn parameters<'a>(&self, path: &'a str) -> impl ExactSizeIterator<Item = (&'static str, &'a str)> {
        self.parameters
            .iter()
            .map(move |(number, name)| (*name, segment(path, *number)))
    }

    /// Returns the percent-encoded value of one parameter in a matching path.
    pub fn parameter<'a>(&self, path: &'a str, name: &str) -> Option<&'a str> {
        let (number, _) = self.parameters.iter().find(|(_, known)| *known == name)?;
        Some(segment(path, *number))
    }
}

fn segment(path: &str, number: usize) -> &str {
    path.split('/').nth(number).unwrap_or_default()
}

/// An index of routes. Lookups do not allocate.
pub(crate) struct RouteTable {
    routes: &'static [Route],
    root: Segment,
}

/// A node in the tree of path segments.
#[derive(Default)]
struct Segment {
    literals: Vec<(&'static str, Segment)>,
    parameter: Option<Box<Segment>>,
    /// The pattern that ends here.
    pattern: Option<PathPattern>,
}

impl RouteTable {
    pub fn new(routes: &'static [Route]) -> RouteTable {
        let mut root = Segment::default();
        for (position, route) in routes.iter().enumerate() {
            let last = route.pattern.split('/').skip(1).fold(&mut root, Segment::insert);
            let pattern = last.pattern.get_or_insert_with(|| PathPattern::new(route.pattern));
            pattern.positions.push(position);
            pattern.methods.push(route.method.as_str());
            pattern.methods.extend((route.method == Method::GET).then_some("HEAD"));
        }
        RouteTable { routes, root }
    }

    /// Looks up a path without a query string. `HEAD` has the route of `GET`.
    pub fn lookup(&'static self, method: &Method, path: &str) -> RouteMatch {
        let method = if *method == Method::HEAD { &Method::GET } else { method };
        let path = self.root.find(path.as_bytes());
        let mut positions = path.into_iter().flat_map(|path| path.positions.iter().copied());
        let position = positions.find(|position| self.routes[*position].method == *method);
        let route = position.map(|position| &self.routes[position]);
        RouteMatch { path, position, route }
    }

    /// Returns the route for a path, which may have a query string.
    pub fn find(&'static self, method: &Method, target: &str) -> Option<&'static Route> {
        let path = target.split_once('?').map_or(target, |(path, _)| path);
        self.lookup(method, path).route
    }

    /// Returns the scope of a request. The successor may run a later release, so it also handles unknown routes of the
    /// API, except those of a resource such as `/v1/members` whose known routes are all local.
    pub fn scope(&'static self, method: &Method, target: &str) -> Scope {
        if let Some(route) = self.find(method, target) {
            return route.scope;
        }
        let siblings = self
            .routes
            .iter()
            .filter(|route| resource(route.pattern) == resource(target));
        let mut siblings = siblings.peekable();
        let is_forwarded = |route: &Route| matches!(route.scope, Scope::Serving | Scope::Metadata);
        if siblings.peek().is_none() || siblings.any(is_forwarded) {
            Scope::Serving
        } else {
            Scope::Local
        }
    }
}

/// Returns the first segment after [`API_PREFIX`].
fn resource(target: &str) -> Option<&str> {
    target.strip_prefix(API_PREFIX)?.split(['/', '?']).next()
}

impl Segment {
    fn insert(&mut self, name: &'static str) -> &mut Segment {
        if name.starts_with('{') {
            return self.parameter.get_or_insert_default();
        }
        let known = self.literals.iter().position(|(literal, _)| *literal == name);
        let position = known.unwrap_or_else(|| {
            self.literals.push((name, Segment::default()));
            self.literals.len() - 1
        });
        &mut self.literals[position].1
    }

    /// Follows the rest of a path, preferring literals to parameters. The depth of the tree bounds the recursion.
    fn find(&self, path: &[u8]) -> Option<&PathPattern> {
        if path.is_empty() {
            return self.pattern.as_ref();
        }
        let path = path.strip_prefix(b"/")?;
        let (name, rest) = path.split_at(path.iter().position(|byte| *byte == b'/').unwrap_or(path.len()));
        let literal = self.literals.iter().find(|(literal, _)| literal.as_bytes() == name);
        // A parameter can be empty except at the end of the path.
        let by_parameter = || self.parameter.as_ref().filter(|_| !path.is_empty())?.find(rest);
        literal.and_then(|(_, next)| next.find(rest)).or_else(by_parameter)
    }
}
