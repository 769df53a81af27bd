//! Attributes: the one table of them, and the rules of templates.
//!
//! In: templates as applications give them. Out: metadata and checked values, or the refusal that
//! PKCS#11 asks for. Key material passes through [`ObjectDraft::given`] on its way to an engine and stays
//! in no metadata.
//!
//! - [`table`]: the attributes, their types, and the rules for setting and changing them.
//! - [`draft`]: a template and an operation's defaults become the metadata of a new object.
//! - [`read`], [`matches()`]: an object's attribute values, for those who may see it.
//! - [`change`]: new metadata out of old, by the rules of one-way attributes.
//! - [`copy`]: a copy's metadata, where CKA_TOKEN and CKA_PRIVATE may differ.
//! - [`successor`]: that of a key's next version.
//! - [`bip32`]: the numbers of extended keys.
//! - [`softhsm2`]: where that personality's rules differ.

pub mod bip32;
mod change;
mod copy;
mod draft;
mod finite_field;
mod object_kind;
mod read;
pub mod softhsm2;
mod successor;
pub mod table;
mod template;
mod template_rule;
#[cfg(test)]
mod tests;
mod value;

pub use change::change;
pub(crate) use change::check_change;
pub use copy::copy;
pub use draft::{CreationMethod, ObjectDraft, draft};
pub use read::{AttributeValue, allows_mechanism, matches, read};
pub use successor::successor;
pub use template::{
    decode_template, derive_template, encode_template, inherited, inherited_by_child, merge,
};
pub use value::Attribute;

pub(crate) use draft::check_new;
pub(crate) use read::{is_material, known};
