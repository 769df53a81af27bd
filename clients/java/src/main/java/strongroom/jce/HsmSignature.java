package strongroom.jce;

import java.security.AlgorithmParameters;
import java.security.InvalidAlgorithmParameterException;
import java.security.InvalidKeyException;
import java.security.InvalidParameterException;
import java.security.MessageDigest;
import java.security.PrivateKey;
import java.security.ProviderException;
import java.security.PublicKey;
import java.security.SignatureException;
import java.security.SignatureSpi;
import java.security.spec.AlgorithmParameterSpec;
import java.security.spec.MGF1ParameterSpec;
import java.security.spec.PSSParameterSpec;

/** Signatures. Data for RSA and ECDSA is hashed in this process, so a message of any length is one small request. */
final class HsmSignature extends SignatureSpi {
    /** How a message becomes a signature. */
    enum Family {
        RSA_PKCS, RSA_PSS, ECDSA, ECDSA_PLAIN, SCHNORR, ED25519, ED25519PH, ML_DSA, ML_DSA_MU;

        boolean takes(KeyFacts facts) {
            return switch (this) {
                case RSA_PKCS, RSA_PSS -> facts.type() == Ck.CKK_RSA;
                case ECDSA, ECDSA_PLAIN, SCHNORR -> facts.type() == Ck.CKK_EC && !facts.isEdwards();
                case ED25519, ED25519PH -> facts.isEdwards();
                case ML_DSA, ML_DSA_MU -> facts.type() == Ck.CKK_ML_DSA;
            };
        }
    }

    /** The longest certificate, CRL or CSR that a quorum request carries. */
    private static final int SHOWN_BYTES_MAX = 64 * 1024;


    private final Hsm hsm;
    private final String algorithm;
    private final Family family;
    /** The hash that the algorithm's name fixes, or null. */
    private final Hash fixedHash;
    private PSSParameterSpec pss;
    private TaprootParameterSpec taproot;

    private HsmKey key;
    private boolean hasData;
    private MessageDigest digest;

    /** Whether {@link #message} has all that was hashed. The HSM then gets that, so that approvers can read it. */
    private boolean keepsMessage;

    private final Gathered message = new Gathered();

    HsmSignature(Hsm hsm, String algorithm, Family family, Hash hash) {
        this.hsm = hsm;
        this.algorithm = algorithm;
        this.family = family;
        this.fixedHash = hash;
        if (family == Family.RSA_PSS && hash != null) {
            pss = new PSSParameterSpec(
                    hash.algorithm, "MGF1", new MGF1ParameterSpec(hash.algorithm), hash.length, 1);
        }
    }

    @Override
    protected void engineInitSign(PrivateKey privateKey) throws InvalidKeyException {
        begin(Keys.require(hsm, privateKey, Ck.CKA_SIGN));
    }

    @Override
    protected void engineInitVerify(PublicKey publicKey) throws InvalidKeyException {
        begin(Keys.require(hsm, publicKey, Ck.CKA_VERIFY));
    }

    private void begin(HsmKey key) throws InvalidKeyException {
        if (!family.takes(key.facts())) {
            throw new InvalidKeyException("wrong key type for this signature algorithm: " + key.getAlgorithm());
        }
        if (family == Family.ML_DSA) {
            ParameterSet.of(key).require(algorithm);
        }
        this.key = key;
        reset();
    }

    private void reset() {
        Hash hash = hash();
        digest = hash == null ? null : hash.begin();
        message.reset();
        hasData = false;
        keepsMessage = digest != null && hsm.waitsForApprovals();
    }

    /** The hash that is computed here, or null. */
    private Hash hash() {
        return family == Family.RSA_PSS && pss != null ? Hash.of(pss.getDigestAlgorithm()) : fixedHash;
    }

    @Override
    protected void engineUpdate(byte b) throws SignatureException {
        engineUpdate(new byte[] {b}, 0, 1);
    }

    @Override
    protected void engineUpdate(byte[] bytes, int from, int length) throws SignatureException {
        requireParameters();
        hasData = true;
        if (digest != null) {
            digest.update(bytes, from, length);
            if (keepsMessage && length > 0) {
                keep(bytes, from, length);
            }
            return;
        }
        try {
            message.add(bytes, from, length, Gathered.REQUEST_BYTES_MAX, "sign a digest of it");
        } catch (ProviderException e) {
            throw new SignatureException(e.getMessage(), e);
        }
    }

    private void requireParameters() throws SignatureException {
        if (family == Family.RSA_PSS && pss == null) {
            throw new SignatureException("RSASSA-PSS needs a PSSParameterSpec: call setParameter");
        }
    }

    private void keep(byte[] bytes, int from, int length) {
        boolean mayBeDer = message.size() > 0 || bytes[from] == Der.SEQUENCE || bytes[from] == Der.SET;
        keepsMessage = mayBeDer && length <= SHOWN_BYTES_MAX - message.size();
        if (keepsMessage) {
            message.write(bytes, from, length);
        }
    }

    @Override
    protected byte[] engineSign() throws SignatureException {
        Mechanism how = mechanism();
        try {
            byte[] signature = keepsMessage && message.size() > 0
                    ? hsm.sign(key, how, message.toByteArray(), false)
                    : hsm.sign(key, how, payload(), digest != null);
            return family == Family.ECDSA ? Der.ecdsa(signature) : signature;
        } catch (HsmException e) {
            throw new SignatureException(e.getMessage(), e);
        } finally {
            reset();
        }
    }

    @Override
    protected boolean engineVerify(byte[] signature) throws SignatureException {
        Mechanism how = mechanism();
        try {
            byte[] plain = signature;
            if (family == Family.ECDSA || family == Family.ECDSA_PLAIN) {
                int bits = Curves.of(key.facts().value(Ck.CKA_EC_PARAMS)).getOrder().bitLength();
                int half = (bits + 7) / 8;
                if (family == Family.ECDSA) {
                    plain = Der.plainEcdsa(signature, half);
                } else if (signature.length != 2 * half) {
                    // PKCS#11 would take r and s without their leading zeros; IEEE P1363 does not.
                    return false;
                }
            }
            hsm.verify(key, how, payload(), digest != null, plain);
            return true;
        } catch (HsmException e) {
            if (e.status() == Ck.CKR_SIGNATURE_INVALID || e.status() == Ck.CKR_SIGNATURE_LEN_RANGE) {
                return false;
            }
            throw new SignatureException(e.getMessage(), e);
        } finally {
            reset();
        }
    }

    private byte[] payload() throws SignatureException {
        try {
            message.requireComplete();
        } catch (ProviderException e) {
            throw new SignatureException(e.getMessage(), e);
        }
        return digest == null ? message.toByteArray() : digest.digest();
    }

    private Mechanism mechanism() throws SignatureException {
        return switch (family) {
            case RSA_PKCS -> Mechanism.plain(fixedHash == null ? Ck.CKM_RSA_PKCS : fixedHash.rsaPkcs);
            case RSA_PSS -> {
                requireParameters();
                Hash mask = Hash.of(((MGF1ParameterSpec) pss.getMGFParameters()).getDigestAlgorithm());
                yield Mechanism.pss(hash().rsaPss, hash(), mask, pss.getSaltLength());
            }
            case ECDSA, ECDSA_PLAIN -> Mechanism.plain(fixedHash == null ? Ck.CKM_ECDSA : fixedHash.ecdsa);
            case SCHNORR -> taproot == null ? Mechanism.plain(Ck.CKM_STRONGROOM_SCHNORR) : taproot.mechanism();
            case ED25519 -> Mechanism.plain(Ck.CKM_EDDSA);
            case ED25519PH -> Mechanism.ed25519ph();
            case ML_DSA -> Mechanism.plain(Ck.CKM_ML_DSA);
            case ML_DSA_MU -> Mechanism.plain(Ck.CKM_CLOUDHSM_EXT_MU_ML_DSA);
        };
    }

    @Override
    protected void engineSetParameter(AlgorithmParameterSpec params) throws InvalidAlgorithmParameterException {
        if (family == Family.SCHNORR) {
            if (params != null && !(params instanceof TaprootParameterSpec)) {
                throw new InvalidAlgorithmParameterException("BIP340 takes a TaprootParameterSpec or no parameter");
            }
            taproot = (TaprootParameterSpec) params;
            return;
        }
        if (family != Family.RSA_PSS) {
            if (params != null) {
                throw new InvalidAlgorithmParameterException("this algorithm takes no parameters");
            }
            return;
        }
        if (!(params instanceof PSSParameterSpec given)) {
            throw new InvalidAlgorithmParameterException("RSASSA-PSS needs a PSSParameterSpec");
        }
        Hash hash = Hash.of(given.getDigestAlgorithm());
        boolean known = hash != null && given.getMGFParameters() instanceof MGF1ParameterSpec mask
                && Hash.of(mask.getDigestAlgorithm()) != null;
        if (!known || fixedHash != null && hash != fixedHash || given.getTrailerField() != 1) {
            throw new InvalidAlgorithmParameterException("unsupported PSS parameters: " + given);
        }
        if (hasData) {
            throw new ProviderException("cannot set the parameters of RSASSA-PSS after update: set them first");
        }
        pss = given;
        if (key != null) {
            reset();
        }
    }

    @Override
    protected AlgorithmParameters engineGetParameters() {
        return pss == null ? null : LocalParameters.of("RSASSA-PSS", pss);
    }

    /** Old and without meaning here. */
    @Override
    @Deprecated
    protected void engineSetParameter(String name, Object value) {
        throw new InvalidParameterException("named parameters are not supported: pass an AlgorithmParameterSpec");
    }

    /** Old and without meaning here. */
    @Override
    @Deprecated
    protected Object engineGetParameter(String name) {
        throw new InvalidParameterException("named parameters are not supported: call getParameters");
    }
}
