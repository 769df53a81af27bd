//! Data objects, and what every object has.

use super::*;

#[test]
fn a_data_object_holds_a_mebibyte_and_has_a_unique_id() {
    let (module, session) = session();
    let value: Vec<u8> = (0..1 << 20).map(|at| (at % 251) as u8).collect();
    let mut ids = vec![module.value(session, counting(CKK_AES, 32), CKA_UNIQUE_ID).expect("an id")];
    for token in [CK_TRUE, CK_FALSE] {
        let template = [
            attribute(CKA_CLASS, &CKO_DATA),
            attribute(CKA_TOKEN, &token),
            bytes(CKA_VALUE, &value),
        ];
        let object = module.create(session, &template).expect("an object");
        assert!(module.value(session, object, CKA_VALUE).expect("its value") == value);
        let id = module.value(session, object, CKA_UNIQUE_ID).expect("an id");
        assert!(!id.is_empty() && !ids.contains(&id));
        ids.push(id);
        module.destroy(session, object).expect("destroyed");
    }
}
