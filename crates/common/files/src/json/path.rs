//! Where a value stands in a file. It is formatted only for a message, since an array may have thousands of items.

use std::fmt;

#[derive(Clone, Copy)]
pub(super) enum JsonPath<'a> {
    Root,
    Item(&'a JsonPath<'a>, usize),
    Member(&'a JsonPath<'a>, &'a str),
}

impl fmt::Display for JsonPath<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Root => Ok(()),
            Self::Item(array, at) => write!(f, "{array}[{at}]"),
            Self::Member(object, name) => f.write_str(&super::child(&object.to_string(), name)),
        }
    }
}
