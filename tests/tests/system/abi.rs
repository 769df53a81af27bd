//! The token of the suites that call the C ABI: `symmetric`, `asymmetric` and `bad_input`.
//!
//! By themselves they run on personality `token`. The tests here run them again in a child process, on personality
//! `cloudhsm`. `tests/suites/abi-cloudhsm.skip` lists the tests of what only `token` does.

use std::ops::Deref;
use std::sync::OnceLock;

use cryptoki_sys::*;
use strongroom_tests::{
    Called, LocalToken, Module, Region, Token, USER_PIN, attribute, plain, release, skipped,
    with_parameter,
};

/// Gives a child process the PIN for the HSMs that its environment names.
const PIN_VARIABLE: &str = "STRONGROOM_TEST_PIN";

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn the_suites_pass_on_a_cluster() {
    let mut region = Region::cluster("abi", 3);
    let patient = region.patient_config().display().to_string();
    region.environment.insert("STRONGROOM_CONFIG".to_owned(), patient);
    run_suites(&region);
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn the_suites_pass_on_a_local_cloudhsm() {
    run_suites(&LocalToken::cloudhsm("abi"));
}

fn run_suites(token: &dyn Token) {
    let this = std::env::current_exe().expect("this program").display().to_string();
    let start = || token.program(&this).env(PIN_VARIABLE, token.pin());
    let (listed, skip) = (start().arg("--list").text(), skipped("abi-cloudhsm.skip"));
    let mut failures = String::new();
    for suite in ["bad_input::", "symmetric::", "asymmetric::"] {
        let names = listed.lines().filter_map(|line| line.strip_suffix(": test"));
        let wanted = |name: &&str| name.starts_with(suite) && !skip.iter().any(|it| it == name);
        let names: Vec<&str> = names.filter(wanted).collect();
        assert!(!names.is_empty(), "{suite}");
        let ran = start().args(["--test-threads", "1", "--exact"]).args(names).output();
        if !ran.status.success() {
            failures += &format!("{}: {}", ran.status, String::from_utf8_lossy(&ran.stdout));
        }
    }
    assert!(failures.is_empty(), "{failures}");
}

/// A new session on the process's one token, logged in.
pub(crate) fn session() -> (&'static Abi, CK_SESSION_HANDLE) {
    static ABI: OnceLock<Abi> = OnceLock::new();
    let abi = ABI.get_or_init(|| {
        let abi = Abi::open();
        abi.login(abi.session().expect("a session"), &abi.pin).expect("a login");
        abi
    });
    (abi, abi.session().expect("a session"))
}

/// The module. On personality `cloudhsm`, it states in templates what `token` has by default.
pub(crate) struct Abi {
    module: Module,
    pub(crate) pin: String,
    /// `None` in a child process.
    own: Option<LocalToken>,
}

type Template<'a> = &'a [CK_ATTRIBUTE];
type HandleResult = Called<CK_OBJECT_HANDLE>;

impl Abi {
    /// Call it once, while all other tests of the process wait.
    pub(crate) fn open() -> Self {
        let given = std::env::var(PIN_VARIABLE).ok();
        let own = given.is_none().then(|| LocalToken::initialised("abi"));
        if let Some(token) = &own {
            // SAFETY: nothing else reads or writes the environment yet: every test waits for this one.
            unsafe {
                std::env::set_var("STRONGROOM_DIR", token.dir());
                std::env::set_var("STRONGROOM_PERSONALITY", "token");
                std::env::remove_var("STRONGROOM_CONFIG");
            }
        }
        let module = Module::open(&release().join("libstrongroom_pkcs11.so")).expect("a module");
        Self { module, pin: given.unwrap_or_else(|| USER_PIN.to_owned()), own }
    }

    pub(crate) fn is_cloudhsm(&self) -> bool {
        self.own.is_none()
    }

    pub(crate) fn create(
        &self,
        session: CK_SESSION_HANDLE,
        template: Template<'_>,
    ) -> HandleResult {
        self.module.create(session, &self.by_class(template))
    }

    pub(crate) fn generate(
        &self,
        session: CK_SESSION_HANDLE,
        by: CK_MECHANISM,
        template: Template<'_>,
    ) -> HandleResult {
        let mut template = self.stated(template, CKO_SECRET_KEY, false);
        self.default(&mut template, CKA_EXTRACTABLE, &CK_FALSE);
        self.module.generate(session, by, &template)
    }

    /// An AES session key with all usages.
    pub(crate) fn wrapping_key(&self, session: CK_SESSION_HANDLE) -> HandleResult {
        let length = [attribute(CKA_VALUE_LEN, &(32 as CK_ULONG))];
        self.generate(session, plain(CKM_AES_KEY_GEN), &length)
    }

    pub(crate) fn pair(
        &self,
        session: CK_SESSION_HANDLE,
        kind: CK_MECHANISM_TYPE,
        public: Template<'_>,
        private: Template<'_>,
    ) -> Called<(CK_OBJECT_HANDLE, CK_OBJECT_HANDLE)> {
        let post_quantum = matches!(
            kind & !CKM_VENDOR_DEFINED,
            CKM_ML_DSA_KEY_PAIR_GEN | CKM_ML_KEM_KEY_PAIR_GEN | CKM_SLH_DSA_KEY_PAIR_GEN
        );
        let public = self.stated(public, CKO_PUBLIC_KEY, post_quantum);
        let mut private = self.stated(private, CKO_PRIVATE_KEY, post_quantum);
        self.default(&mut private, CKA_EXTRACTABLE, &CK_FALSE);
        self.module.pair(session, kind, &public, &private)
    }

    pub(crate) fn derive(
        &self,
        session: CK_SESSION_HANDLE,
        by: CK_MECHANISM,
        base: CK_OBJECT_HANDLE,
        template: Template<'_>,
    ) -> HandleResult {
        self.module.derive(session, by, base, &self.by_class(template))
    }

    pub(crate) fn unwrap(
        &self,
        session: CK_SESSION_HANDLE,
        by: CK_MECHANISM,
        key: CK_OBJECT_HANDLE,
        wrapped: &[u8],
        template: Template<'_>,
    ) -> HandleResult {
        self.module.unwrap(session, by, key, wrapped, &self.by_class(template))
    }

    /// An attribute. CloudHSM shows no secret key, so there this wraps and decrypts an extractable one.
    pub(crate) fn value(
        &self,
        session: CK_SESSION_HANDLE,
        object: CK_OBJECT_HANDLE,
        kind: CK_ATTRIBUTE_TYPE,
    ) -> Called<Vec<u8>> {
        match self.module.value(session, object, kind) {
            Err(hidden)
                if self.is_cloudhsm()
                    && kind == CKA_VALUE
                    && hidden.code == CKR_ATTRIBUTE_SENSITIVE =>
            {
                let key = self.wrapping_key(session)?;
                let mut iv = [0_u8; 16];
                let by = with_parameter(CKM_AES_CBC_PAD, &mut iv);
                let wrapped = self.wrap(session, by, key, object).map_err(|_| hidden)?;
                self.decrypt_by(session, by, key, &wrapped)
            }
            other => other,
        }
    }

    fn by_class(&self, template: Template<'_>) -> Vec<CK_ATTRIBUTE> {
        let post_quantum =
            matches!(number(template, CKA_KEY_TYPE), Some(CKK_ML_DSA | CKK_ML_KEM | CKK_SLH_DSA));
        self.stated(template, number(template, CKA_CLASS).unwrap_or(CKO_DATA), post_quantum)
    }

    /// With all usages, and without a wish that CloudHSM refuses: to read the key.
    fn stated(
        &self,
        template: Template<'_>,
        class: CK_OBJECT_CLASS,
        post_quantum: bool,
    ) -> Vec<CK_ATTRIBUTE> {
        let usages: &[_] = match (class, post_quantum) {
            (CKO_SECRET_KEY, _) => {
                &[CKA_ENCRYPT, CKA_DECRYPT, CKA_WRAP, CKA_UNWRAP, CKA_SIGN, CKA_VERIFY]
            }
            (CKO_PUBLIC_KEY, false) => &[CKA_ENCRYPT, CKA_WRAP, CKA_VERIFY],
            (CKO_PRIVATE_KEY, false) => &[CKA_DECRYPT, CKA_UNWRAP, CKA_SIGN],
            (CKO_PUBLIC_KEY, true) => &[CKA_ENCAPSULATE, CKA_VERIFY],
            (CKO_PRIVATE_KEY, true) => &[CKA_DECAPSULATE, CKA_SIGN],
            _ => &[],
        };
        let mut template = template.to_vec();
        template.retain(|given| !self.is_cloudhsm() || given.type_ != CKA_SENSITIVE);
        usages.iter().for_each(|usage| self.default(&mut template, *usage, &CK_TRUE));
        template
    }

    fn default(
        &self,
        template: &mut Vec<CK_ATTRIBUTE>,
        kind: CK_ATTRIBUTE_TYPE,
        value: &'static CK_BBOOL,
    ) {
        if self.is_cloudhsm() && !template.iter().any(|given| given.type_ == kind) {
            template.push(attribute(kind, value));
        }
    }
}

impl Deref for Abi {
    type Target = Module;

    fn deref(&self) -> &Module {
        &self.module
    }
}

/// A template's number, if it is well-formed.
fn number(template: Template<'_>, kind: CK_ATTRIBUTE_TYPE) -> Option<CK_ULONG> {
    let found = template.iter().find(|given| given.type_ == kind)?;
    let fits = found.ulValueLen == size_of::<CK_ULONG>() as CK_ULONG && !found.pValue.is_null();
    // SAFETY: a test's attribute points to as many bytes as it says.
    fits.then(|| unsafe { found.pValue.cast::<CK_ULONG>().read_unaligned() })
}

/// The bytes that `text` says in hex.
pub(crate) fn hex(text: &str) -> Vec<u8> {
    let digits: Vec<u32> = text.chars().filter_map(|digit| digit.to_digit(16)).collect();
    digits.chunks(2).map(|pair| (pair[0] * 16 + pair[1]) as u8).collect()
}
