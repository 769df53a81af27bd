package strongroom.jce;

import java.security.InvalidAlgorithmParameterException;
import java.security.InvalidKeyException;
import java.security.InvalidParameterException;
import java.security.KeyPair;
import java.security.KeyPairGeneratorSpi;
import java.security.PrivateKey;
import java.security.PublicKey;
import java.security.SecureRandom;
import java.security.spec.AlgorithmParameterSpec;

/** Derives a wallet's key pairs in the HSM, by BIP-32 or SLIP-10. */
final class Bip32Generator extends KeyPairGeneratorSpi {
    private static final String NEEDS_SPEC = "initialise the generator with a Bip32ParameterSpec";

    private final Hsm hsm;
    private Bip32ParameterSpec spec;
    private HsmKey parent;

    Bip32Generator(Hsm hsm) {
        this.hsm = hsm;
    }

    @Override
    public void initialize(int size, SecureRandom random) {
        throw new InvalidParameterException(NEEDS_SPEC);
    }

    @Override
    public void initialize(AlgorithmParameterSpec params, SecureRandom random)
            throws InvalidAlgorithmParameterException {
        if (!(params instanceof Bip32ParameterSpec given)) {
            throw new InvalidAlgorithmParameterException(NEEDS_SPEC);
        }
        try {
            parent = Keys.require(hsm, given.parent(), Ck.CKA_DERIVE);
        } catch (InvalidKeyException e) {
            throw new InvalidAlgorithmParameterException(e.getMessage(), e);
        }
        spec = given;
    }

    @Override
    public KeyPair generateKeyPair() {
        if (spec == null) {
            throw new IllegalStateException(NEEDS_SPEC);
        }
        boolean isPlain = spec.attributes() == null;
        Template publicKey = isPlain ? new Template() : new Template(spec.attributes().getPublic());
        Template privateKey = isPlain ? new Template() : new Template(spec.attributes().getPrivate());
        long kind = parent instanceof HsmSecretKey ? Ck.CKM_BIP32_MASTER_DERIVE : Ck.CKM_BIP32_CHILD_DERIVE;
        long[] handles = hsm.deriveKeyPair(
                parent, kind, spec.path(), publicKey.allow(Ck.CKA_VERIFY), privateKey.allow(Ck.CKA_SIGN));
        return new KeyPair((PublicKey) Keys.created(hsm, handles[0]),
                handles[1] == 0 ? null : (PrivateKey) Keys.created(hsm, handles[1]));
    }
}
