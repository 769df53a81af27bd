package strongroom.jce;

import com.amazonaws.cloudhsm.jce.provider.attributes.KeyAttributesMap;
import com.amazonaws.cloudhsm.jce.provider.attributes.ObjectClassType;
import javax.crypto.SecretKey;

/** Keys that are derived from others within the HSM. */
final class Derivation {
    /** The bytes of an AES key or a secret, if a program may have any. */
    static final int LENGTH = 32;

    private Derivation() {}

    /** The template of a shared secret that the program will read. */
    static Template extractableSecret(int length) {
        return new Template()
                .add(Ck.CKA_CLASS, ObjectClassType.SECRET_KEY.number())
                .add(Ck.CKA_KEY_TYPE, Ck.CKK_GENERIC_SECRET)
                .add(Ck.CKA_VALUE_LEN, length)
                .allow(Ck.CKA_EXTRACTABLE);
    }

    /** A key of the type CKK_…, of this many bytes if the program doesn't say. */
    static SecretKey derive(Hsm hsm, HsmKey baseKey, Mechanism how, long type, int length, KeyAttributesMap said) {
        Template template = new Template(said);
        template.add(Ck.CKA_CLASS, ObjectClassType.SECRET_KEY.number());
        template.add(Ck.CKA_KEY_TYPE, type);
        if (type == Ck.CKK_DES3) {
            // These keys have a fixed length.
            template.remove(Ck.CKA_VALUE_LEN);
        } else {
            template.add(Ck.CKA_VALUE_LEN, length);
        }
        Defaults.add(template, ObjectClassType.SECRET_KEY, type);
        return (SecretKey) Keys.created(hsm, hsm.derive(baseKey, how, template));
    }
}
