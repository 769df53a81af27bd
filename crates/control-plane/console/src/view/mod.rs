//! The parts that pages are made of. `maud` escapes every value, and this crate never turns that off.

pub(crate) mod chart;
pub(crate) mod forms;
pub(crate) mod layout;
pub(crate) mod text;
pub(crate) mod widgets;
