//! `ksp_config`: registers or unregisters the key storage provider with Windows.
//!
//! `ksp_config -register` once the library is in the system's folder, `ksp_config -unregister` before it
//! is removed. Both need an administrator.

use std::process::ExitCode;
use std::ptr::null_mut;

use strongroom_ksp::NAMES;
use strongroom_ksp::windows::wide;
use windows_sys::Win32::Security::Cryptography::{
    BCryptAddContextFunctionProvider, BCryptRegisterProvider, BCryptRemoveContextFunctionProvider,
    BCryptUnregisterProvider, CRYPT_IMAGE_REG, CRYPT_INTERFACE_REG, CRYPT_LOCAL, CRYPT_OVERWRITE,
    CRYPT_PRIORITY_BOTTOM, CRYPT_PROVIDER_REG, NCRYPT_KEY_STORAGE_INTERFACE,
};

/// The name that Windows looks for in its system folder.
const LIBRARY: &str = "strongroom_ksp.dll";
/// NCRYPT_KEY_STORAGE_ALGORITHM.
const FUNCTION: &str = "KEY_STORAGE";

const USAGE: &str = "\
ksp_config -register     register strongroom_ksp.dll, which must be in the system directory, as
                         \"CloudHSM Key Storage Provider\" and \"Cavium Key Storage Provider\"
ksp_config -unregister   remove both names
ksp_config -enum         print them";

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let args: Vec<&str> = args.iter().map(|arg| arg.trim_start_matches('-')).collect();
    let result = match args[..] {
        ["register"] => NAMES.iter().try_for_each(|name| register(name)),
        ["unregister"] => NAMES.iter().try_for_each(|name| unregister(name)),
        ["enum"] => {
            NAMES.iter().for_each(|name| println!("{name}"));
            Ok(())
        }
        _ => Err(USAGE.to_owned()),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            eprintln!("{why}");
            ExitCode::FAILURE
        }
    }
}

fn register(name: &str) -> Result<(), String> {
    let (provider, mut function, mut library) = (wide(name), wide(FUNCTION), wide(LIBRARY));
    let mut functions = [function.as_mut_ptr()];
    let mut interface = CRYPT_INTERFACE_REG {
        dwInterface: NCRYPT_KEY_STORAGE_INTERFACE,
        dwFlags: CRYPT_LOCAL,
        cFunctions: 1,
        rgpszFunctions: functions.as_mut_ptr(),
    };
    let mut interfaces = [&raw mut interface];
    let mut image = CRYPT_IMAGE_REG {
        pszImage: library.as_mut_ptr(),
        cInterfaces: 1,
        rgpInterfaces: interfaces.as_mut_ptr(),
    };
    let registration = CRYPT_PROVIDER_REG {
        cAliases: 0,
        rgpszAliases: null_mut(),
        pUM: &raw mut image,
        pKM: null_mut(),
    };
    // SAFETY: all texts end with a zero, and all that is pointed to lives until it returns.
    let status = unsafe {
        BCryptRegisterProvider(provider.as_ptr(), CRYPT_OVERWRITE, &raw const registration)
    };
    succeeded("BCryptRegisterProvider", name, status)?;
    // SAFETY: as above.
    let status = unsafe {
        BCryptAddContextFunctionProvider(
            CRYPT_LOCAL,
            std::ptr::null(),
            NCRYPT_KEY_STORAGE_INTERFACE,
            function.as_ptr(),
            provider.as_ptr(),
            CRYPT_PRIORITY_BOTTOM,
        )
    };
    succeeded("BCryptAddContextFunctionProvider", name, status)?;
    println!("registered: {name}");
    Ok(())
}

fn unregister(name: &str) -> Result<(), String> {
    let (provider, function) = (wide(name), wide(FUNCTION));
    // SAFETY: both texts end with a zero. If it is in no list, there is nothing to remove.
    unsafe {
        BCryptRemoveContextFunctionProvider(
            CRYPT_LOCAL,
            std::ptr::null(),
            NCRYPT_KEY_STORAGE_INTERFACE,
            function.as_ptr(),
            provider.as_ptr(),
        )
    };
    // SAFETY: as above.
    let status = unsafe { BCryptUnregisterProvider(provider.as_ptr()) };
    succeeded("BCryptUnregisterProvider", name, status)?;
    println!("unregistered: {name}");
    Ok(())
}

fn succeeded(call: &str, name: &str, status: i32) -> Result<(), String> {
    if status >= 0 {
        return Ok(());
    }
    Err(format!("{call} failed for {name} with 0x{status:08x}: run this as an administrator"))
}
