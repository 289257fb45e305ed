//! The values that programs operate on. They wrap jaq's values, and override indexing, updates and arithmetic where jq behaves differently.

use std::fmt;
use std::ops::{Add, Div, Mul, Neg, Rem, Sub};

use jaq_core::box_iter::BoxIter;
use jaq_core::ops::Math;
use jaq_core::path::Opt;
use jaq_core::val::Range;
use jaq_core::{Error, Exn, ValR, ValT, ValX};
use jaq_json::{Map, Num, Rc, Val};
use jaq_std::ValT as _;

/// The maximum length to which a write past the end may extend an array. A longer array would not fit in a guest's memory.
const ELEMENTS_MAX: usize = 1 << 22;

/// A JSON value with jq's semantics.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Value(pub(crate) Val);

/// Wraps the result of a jaq operation.
pub(crate) fn lifted(result: Result<Val, Error<Val>>) -> ValR<Value> {
    result.map(Value).map_err(|error| Error::new(Value(error.into_val())))
}

/// Converts a number to an index into an array of `length` elements. Fractions are truncated, and negative numbers
/// count from the end. Returns `None` if the index is before the first element.
pub(crate) fn place(number: &Val, length: usize) -> Option<usize> {
    let at = number.as_f64()?.trunc();
    let at = if at < 0.0 { at + length as f64 } else { at };
    (at >= 0.0).then_some(at as usize)
}

/// Converts a slice bound to an integer with `round`. Returns `None` for a missing or null bound.
fn bound(given: Option<&Value>, round: fn(f64) -> f64) -> Result<Option<Val>, Error<Value>> {
    match given.map(|given| &given.0) {
        None | Some(Val::Null) => Ok(None),
        Some(number @ Val::Num(_)) if number.is_int() => Ok(Some(number.clone())),
        Some(number @ Val::Num(_)) => {
            let rounded = round(number.as_f64().unwrap_or_default());
            Ok(Some(Val::from(rounded as isize)))
        }
        Some(_) => Err(Error::str("Start and end indices of an array slice must be numbers")),
    }
}

/// Returns the bounds of a slice that is represented as an object, as `path` produces it.
fn bounds(slice: &Map) -> (Option<Value>, Option<Value>) {
    let bound = |name: &'static str| slice.get(&Val::utf8_str(name)).cloned().map(Value);
    (bound("start"), bound("end"))
}

/// Creates an object or array, depending on the type of `key`, with one child.
fn with_child(key: &Val, child: Value) -> Result<Val, Error<Value>> {
    if !matches!(key, Val::Num(_)) {
        return Ok(Val::obj([(key.clone(), child.0)].into_iter().collect()));
    }
    let mut elements = Vec::new();
    let at = place(key, 0).ok_or_else(|| Error::str("Out of bounds negative array index"))?;
    put(&mut elements, at, child)?;
    Ok(elements.into_iter().collect())
}

/// Stores `child` at index `at`, padding the array with nulls if necessary.
fn put(elements: &mut Vec<Val>, at: usize, child: Value) -> Result<(), Error<Value>> {
    if at >= ELEMENTS_MAX {
        return Err(Error::str("Array index too large"));
    }
    if at >= elements.len() {
        elements.resize(at + 1, Val::Null);
    }
    elements[at] = child.0;
    Ok(())
}

/// Repeats a string, as jq's `*` operator does.
fn repeated(text: &Val, times: &Val) -> ValR<Value> {
    match times.as_f64() {
        Some(times) if times >= 1.0 => lifted(text.clone() * Val::from(times as isize)),
        Some(times) if times >= 0.0 => Ok(Value(Val::utf8_str(""))),
        _ => Ok(Value::default()),
    }
}

impl ValT for Value {
    fn from_num(number: &str) -> ValR<Value> {
        lifted(Val::from_num(number))
    }

    fn from_map<I: IntoIterator<Item = (Value, Value)>>(fields: I) -> ValR<Value> {
        let field = |(key, value): (Value, Value)| match key.0 {
            key @ Val::TStr(_) => Ok((key, value.0)),
            _ => Err(Error::str("Object keys must be strings")),
        };
        let fields: Result<Map, Error<Value>> = fields.into_iter().map(field).collect();
        Ok(Value(Val::obj(fields?)))
    }

    fn key_values(self) -> BoxIter<'static, ValR<(Value, Value), Value>> {
        let lift = |pair: Result<(Val, Val), Error<Val>>| match pair {
            Ok((key, value)) => Ok((Value(key), Value(value))),
            Err(error) => Err(Error::new(Value(error.into_val()))),
        };
        Box::new(self.0.key_values().map(lift))
    }

    fn values(self) -> Box<dyn Iterator<Item = ValR<Value>>> {
        Box::new(self.0.values().map(lifted))
    }

    fn index(self, index: &Value) -> ValR<Value> {
        match (&self.0, &index.0) {
            (Val::Null, Val::Num(_) | Val::TStr(_)) => Ok(Value::default()),
            (Val::Arr(elements), number @ Val::Num(_)) => {
                let element = place(number, elements.len()).and_then(|at| elements.get(at));
                Ok(Value(element.cloned().unwrap_or_default()))
            }
            (Val::Obj(fields), key @ Val::TStr(_)) => Ok(Value(fields.get(key).cloned().unwrap_or_default())),
            (Val::Null | Val::Arr(_) | Val::TStr(_), Val::Obj(slice)) => {
                let (start, end) = bounds(slice);
                self.range(start.as_ref()..end.as_ref())
            }
            (Val::Arr(_), Val::Arr(_)) => lifted(self.0.index(&index.0)),
            _ => Err(Error::index(self, index.clone())),
        }
    }

    fn range(self, range: Range<&Value>) -> ValR<Value> {
        let (start, end) = (bound(range.start, f64::floor)?, bound(range.end, f64::ceil)?);
        match self.0 {
            Val::Null => Ok(Value::default()),
            value => lifted(value.range(start.as_ref()..end.as_ref())),
        }
    }

    fn map_values<'a, I: Iterator<Item = ValX<'a, Value>>>(self, opt: Opt, f: impl Fn(Value) -> I) -> ValX<'a, Value> {
        match self.0 {
            Val::Arr(elements) => {
                let elements = Rc::unwrap_or_clone(elements).into_iter();
                let changed = elements.filter_map(|element| f(Value(element)).next());
                changed.collect()
            }
            Val::Obj(fields) => {
                let fields = Rc::unwrap_or_clone(fields).into_iter();
                let changed = fields.filter_map(|(key, value)| {
                    let new = f(Value(value)).next()?;
                    Some(new.map(|new| (key, new.0)))
                });
                let changed: Result<Map, Exn<'a, Value>> = changed.collect();
                Ok(Value(Val::obj(changed?)))
            }
            value => opt.fail(Value(value), |value| {
                Exn::from(Error::typ(value, "iterable (array or object)"))
            }),
        }
    }

    fn map_index<'a, I: Iterator<Item = ValX<'a, Value>>>(
        self,
        index: &Value,
        opt: Opt,
        f: impl Fn(Value) -> I,
    ) -> ValX<'a, Value> {
        let changed = |child: Val| f(Value(child)).next().transpose();
        match (self.0, &index.0) {
            (Val::Obj(mut fields), key @ Val::TStr(_)) => {
                let all = Rc::make_mut(&mut fields);
                let child = all.get_mut(key).map(std::mem::take).unwrap_or_default();
                match changed(child)? {
                    Some(new) => all.insert(key.clone(), new.0),
                    None => all.shift_remove(key),
                };
                Ok(Value(Val::Obj(fields)))
            }
            (Val::Arr(mut elements), number @ Val::Num(_)) => {
                let Some(at) = place(number, elements.len()) else {
                    let value = Value(Val::Arr(elements));
                    return opt.fail(value, |_| Exn::from(Error::str("Out of bounds negative array index")));
                };
                let all = Rc::make_mut(&mut elements);
                let child = all.get_mut(at).map(std::mem::take).unwrap_or_default();
                match changed(child)? {
                    Some(new) => put(all, at, new)?,
                    None if at < all.len() => drop(all.remove(at)),
                    None => {}
                }
                Ok(Value(Val::Arr(elements)))
            }
            (Val::Null, key @ (Val::TStr(_) | Val::Num(_))) => match changed(Val::Null)? {
                Some(new) => Ok(Value(with_child(key, new)?)),
                None => Ok(Value::default()),
            },
            (value @ (Val::Null | Val::Arr(_) | Val::TStr(_)), Val::Obj(slice)) => {
                let (start, end) = bounds(slice);
                Value(value).map_range(start.as_ref()..end.as_ref(), opt, f)
            }
            (value, _) => opt.fail(Value(value), |value| Exn::from(Error::index(value, index.clone()))),
        }
    }

    fn map_range<'a, I: Iterator<Item = ValX<'a, Value>>>(
        self,
        range: Range<&Value>,
        opt: Opt,
        f: impl Fn(Value) -> I,
    ) -> ValX<'a, Value> {
        let whole = match self.0 {
            Val::Null => Value(Val::Arr(Rc::default())),
            value @ Val::TStr(_) => {
                return opt.fail(Value(value), |_| Exn::from(Error::str("Cannot update string slices")));
            }
            value => Value(value),
        };
        let part = match whole.clone().range(range.start..range.end) {
            Ok(part) => part,
            Err(error) => return opt.fail(whole, |_| Exn::from(error)),
        };
        let new = f(part).next().transpose()?.map(|new| new.0);
        let (start, end) = (bound(range.start, f64::floor)?, bound(range.end, f64::ceil)?);
        let changed = whole
            .0
            .map_range(start.as_ref()..end.as_ref(), opt, |_| new.clone().map(Ok).into_iter());
        // The update never breaks or halts, so every exception is an error.
        let changed =
            changed.map_err(|exception| exception.get_err().unwrap_or_else(|_| Error::str("it was broken off")));
        lifted(changed).map_err(Exn::from)
    }

    fn as_bool(&self) -> bool {
        self.0.as_bool()
    }

    fn into_string(self) -> Value {
        Value(self.0.into_string())
    }
}

impl jaq_std::ValT for Value {
    fn into_seq<S: FromIterator<Value>>(self) -> Result<S, Value> {
        match self.0 {
            Val::Arr(elements) => Ok(Rc::unwrap_or_clone(elements).into_iter().map(Value).collect()),
            value => Err(Value(value)),
        }
    }

    fn is_int(&self) -> bool {
        self.0.is_int()
    }

    fn as_isize(&self) -> Option<isize> {
        self.0.as_isize()
    }

    fn as_f64(&self) -> Option<f64> {
        self.0.as_f64()
    }

    fn is_utf8_str(&self) -> bool {
        self.0.is_utf8_str()
    }

    fn as_bytes(&self) -> Option<&[u8]> {
        self.0.as_bytes()
    }

    fn as_sub_str(&self, sub: &[u8]) -> Value {
        Value(self.0.as_sub_str(sub))
    }

    fn from_utf8_bytes(bytes: impl AsRef<[u8]> + Send + 'static) -> Value {
        Value(Val::from_utf8_bytes(bytes))
    }
}

impl fmt::Display for Value {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(formatter)
    }
}

impl FromIterator<Value> for Value {
    fn from_iter<I: IntoIterator<Item = Value>>(elements: I) -> Value {
        Value(elements.into_iter().map(|element| element.0).collect())
    }
}

impl From<Range<Value>> for Value {
    /// Returns an object with both bounds, as jq represents slices in paths.
    fn from(range: Range<Value>) -> Value {
        let bounds = [("start", range.start), ("end", range.end)];
        let fields = bounds.map(|(name, bound)| (Val::utf8_str(name), bound.unwrap_or_default().0));
        Value(Val::obj(fields.into_iter().collect()))
    }
}

macro_rules! from {
    ($($type:ty),*) => {
        $(impl From<$type> for Value {
            fn from(plain: $type) -> Value {
                Value(Val::from(plain))
            }
        })*
    };
}
from!(bool, isize, usize, f64, String);

impl Add for Value {
    type Output = ValR<Value>;
    fn add(self, other: Value) -> ValR<Value> {
        lifted(self.0 + other.0)
    }
}

impl Sub for Value {
    type Output = ValR<Value>;
    fn sub(self, other: Value) -> ValR<Value> {
        lifted(self.0 - other.0)
    }
}

impl Mul for Value {
    type Output = ValR<Value>;
    fn mul(self, other: Value) -> ValR<Value> {
        match (&self.0, &other.0) {
            (text @ Val::TStr(_), times @ Val::Num(_)) | (times @ Val::Num(_), text @ Val::TStr(_)) => {
                repeated(text, times)
            }
            _ => lifted(self.0 * other.0),
        }
    }
}

impl Div for Value {
    type Output = ValR<Value>;
    fn div(self, other: Value) -> ValR<Value> {
        if matches!(self.0, Val::Num(_)) && other.0 == Val::from(0_isize) {
            return Err(Error::math(self, Math::Div, other));
        }
        lifted(self.0 / other.0)
    }
}

impl Rem for Value {
    type Output = ValR<Value>;
    /// Computes an integer remainder. Fractions are truncated first.
    fn rem(self, other: Value) -> ValR<Value> {
        let (Some(left), Some(right)) = (self.as_f64(), other.as_f64()) else {
            return Err(Error::math(self, Math::Rem, other));
        };
        if left.is_nan() || right.is_nan() {
            return Ok(Value::from(f64::NAN));
        }
        if right.trunc() == 0.0 {
            return Err(Error::math(self, Math::Rem, other));
        }
        if self.is_int() && other.is_int() {
            return lifted(self.0 % other.0);
        }
        let remainder = (left as i64).wrapping_rem(right as i64);
        Ok(Value(Val::Num(Num::from_integral(remainder))))
    }
}

impl Neg for Value {
    type Output = ValR<Value>;
    fn neg(self) -> ValR<Value> {
        lifted(-self.0)
    }
}
