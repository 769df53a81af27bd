package strongroom.jce;

import com.amazonaws.cloudhsm.jce.provider.attributes.ObjectClassType;

/**
 * A key's default usages. JCE allows everything that the algorithm has, except derivation. The HSM's own defaults come
 * from PKCS#11, and allow nothing.
 */
final class Defaults {
    private Defaults() {}

    static void add(Template template, ObjectClassType objectClass, long type) {
        if (type == Ck.CKK_ML_KEM) {
            template.allow(objectClass == ObjectClassType.PUBLIC_KEY ? Ck.CKA_ENCAPSULATE : Ck.CKA_DECAPSULATE);
            return;
        }
        boolean signsOnly = type == Ck.CKK_EC_EDWARDS || type == Ck.CKK_ML_DSA;
        if (signsOnly) {
            for (long kind : new long[] {Ck.CKA_ENCRYPT, Ck.CKA_DECRYPT, Ck.CKA_WRAP, Ck.CKA_UNWRAP}) {
                template.remove(kind);
            }
        }
        switch (objectClass) {
            case SECRET_KEY -> template.allow(Ck.CKA_ENCRYPT, Ck.CKA_DECRYPT, Ck.CKA_SIGN, Ck.CKA_VERIFY,
                    Ck.CKA_WRAP, Ck.CKA_UNWRAP);
            case PUBLIC_KEY -> {
                template.allow(Ck.CKA_VERIFY);
                if (!signsOnly) {
                    template.allow(Ck.CKA_ENCRYPT, Ck.CKA_WRAP);
                }
            }
            case PRIVATE_KEY -> {
                template.allow(Ck.CKA_SIGN);
                if (!signsOnly) {
                    template.allow(Ck.CKA_DECRYPT, Ck.CKA_UNWRAP);
                }
            }
        }
    }
}
