//! The appliance, a disk image that runs only `strongroom server`: its [`layout`], and what it exchanges with its owner.

pub mod layout;
pub mod messages;
pub mod server_settings;
pub mod settings;
pub mod system;
