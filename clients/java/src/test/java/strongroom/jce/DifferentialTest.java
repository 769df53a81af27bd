package strongroom.jce;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.io.ByteArrayOutputStream;
import java.nio.ByteBuffer;
import java.security.AlgorithmParameters;
import java.security.InvalidKeyException;
import java.security.Key;
import java.security.KeyFactory;
import java.security.KeyPair;
import java.security.KeyPairGenerator;
import java.security.KeyStore;
import java.security.PrivateKey;
import java.security.PublicKey;
import java.security.Signature;
import java.security.cert.Certificate;
import java.security.spec.ECPublicKeySpec;
import java.security.spec.KeySpec;
import java.security.spec.MGF1ParameterSpec;
import java.security.spec.PKCS8EncodedKeySpec;
import java.security.spec.PSSParameterSpec;
import java.security.spec.RSAPublicKeySpec;
import java.security.spec.X509EncodedKeySpec;
import java.util.Arrays;
import java.util.Collections;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Random;
import java.util.Set;
import java.util.SplittableRandom;
import java.util.TreeMap;
import java.util.TreeSet;
import java.util.UUID;
import java.util.concurrent.Callable;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import javax.crypto.Cipher;
import javax.crypto.KeyAgreement;
import javax.crypto.KeyGenerator;
import javax.crypto.Mac;
import javax.crypto.SecretKey;
import javax.crypto.SecretKeyFactory;
import javax.crypto.spec.GCMParameterSpec;
import javax.crypto.spec.IvParameterSpec;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;

/** Random calls get the answers of the JDK's providers. The properties {@code seed} and {@code seeds} choose them. */
class DifferentialTest implements WithCluster {
    private static final int LIMIT = 1 << 20;
    private static final int[] SIZES = {0, 0, 1, 7, 8, 15, 16, 17, 32, 32, 33, 214, 215, 245, 246, 255, 256, 257};
    private static final int STEPS = 12;

    /** The differences that jce.md lists. */
    private static final List<String> KNOWN = List.of(
            "Mac .* beyond the limit: .*, ProviderException here",
            "Signature Ed25519 .* beyond the limit: .*, SignatureException here",
            "Cipher (RSA|AES/GCM).* update.* beyond the limit: .*, ProviderException here",
            "Cipher AES/GCM.* doFinal.* beyond the limit: .*, IllegalBlockSizeException here",
            "Cipher AES/GCM.* doFinal of 5 bytes: .*Exception in the JDK, AEADBadTagException here",
            "Cipher RSA/ECB/PKCS1Padding doFinal.*: BadPaddingException in the JDK, \\d+ bytes .* here",
            "Cipher .*/PKCS5Padding doFinal: 0 bytes .* in the JDK, BadPaddingException here",
            "Signature .* verify (empty|short).*: SignatureException in the JDK, false here",
            "Signature NONEwithECDSA .* of nothing: .*, SignatureException here",
            "Signature NONEwith.* beyond the limit: .*",
            // The JDK refuses its own signature.
            "Signature (Ed25519|NONEwithRSA) verify good.*: false in the JDK, true here",
            "KeyAgreement doPhase: IllegalStateException in the JDK, .* here",
            "KeyAgreement generateSecret.*: IllegalStateException in the JDK, 32.* here",
            "KeyAgreement generateSecret into 31: .*Exception in the JDK, .*Exception here",
            "KeyStore deleteEntry of a key: false in the JDK, true here",
            "KeyStore getCertificateChain: null in the JDK, a chain of 1 here",
            "KeyStore setCertificateEntry of a key: KeyStoreException in the JDK, done here",
            "KeyStore setKeyEntry of a key: done in the JDK, KeyStoreException here");

    private static final Map<String, Key[]> KEYS = new HashMap<>();

    private final Set<String> differences = new TreeSet<>();
    private Random random;

    private interface Scenario {
        void run() throws Exception;
    }

    /** JCEKS derives a key for each entry. */
    @BeforeAll
    static void shortenKeyDerivation() {
        System.setProperty("jdk.jceks.iterationCount", "10000");
    }

    /** Each key as the JDK has it, and as the HSM does. */
    @BeforeAll
    static void importKeys() throws Exception {
        for (String algorithm : List.of("AES", "DESede", "HmacSHA256")) {
            SecretKey key = KeyGenerator.getInstance(algorithm, "SunJCE").generateKey();
            KEYS.put(algorithm, new Key[] {key, SecretKeyFactory.getInstance(algorithm, "CloudHSM").translateKey(key)});
        }
        for (String algorithm : List.of("RSA", "EC", "Ed25519")) {
            KeyPairGenerator generator = KeyPairGenerator.getInstance(algorithm, Jdk.provider("KeyPairGenerator", algorithm));
            generator.initialize(Map.of("RSA", 2048, "EC", 256, "Ed25519", 255).get(algorithm));
            KeyPair pair = generator.generateKeyPair();
            Hsm hsm = ((HsmKey) KEYS.get("AES")[1]).hsm();
            Template template = algorithm.equals("EC") ? new Template().allow(Ck.CKA_DERIVE) : new Template();
            KEYS.put(algorithm, new Key[] {pair.getPrivate(), Import.privateKey(hsm, pair.getPrivate(), template)});
            KEYS.put(algorithm + " public", new Key[] {pair.getPublic(), pair.getPublic()});
        }
    }

    private void check(Scenario scenario) throws Exception {
        int first = Integer.getInteger("seed", 0);
        Map<String, Integer> unknown = new TreeMap<>();
        for (int seed = first; seed < first + Integer.getInteger("seeds", 100); seed++) {
            random = new Random(new SplittableRandom(seed).nextLong());
            differences.clear();
            scenario.run();
            for (String difference : differences) {
                if (KNOWN.stream().noneMatch(difference::matches)) {
                    unknown.putIfAbsent(difference, seed);
                }
            }
        }
        assertEquals("", unknown.entrySet().stream().map(it -> "\nseed " + it.getValue() + ": " + it.getKey())
                .collect(Collectors.joining()));
    }

    @SafeVarargs
    private <T> T pick(T... choices) {
        return choices[random.nextInt(choices.length)];
    }

    private byte[] bytes(int length) {
        byte[] bytes = new byte[length];
        random.nextBytes(bytes);
        return bytes;
    }

    private byte[] data() {
        return bytes(random.nextInt(40) == 0 ? LIMIT + pick(-16, -1, 0, 1, 16, 17) : SIZES[random.nextInt(SIZES.length)]);
    }

    private static String beyond(int total, int limit) {
        return total > limit ? " beyond the limit" : "";
    }

    /** The JDK returns null for no output from an update. */
    private static byte[] orEmpty(byte[] output) {
        return output == null ? new byte[0] : output;
    }

    @Test
    void blockCiphers() throws Exception {
        check(() -> {
            String name = pick("AES/ECB/NoPadding", "AES/ECB/PKCS5Padding", "AES/CBC/NoPadding", "AES/CBC/PKCS5Padding",
                    "AES/CTR/NoPadding", "DESede/CBC/PKCS5Padding", "DESede/ECB/NoPadding");
            Comparison<Cipher> both = ciphers(name);
            int block = name.startsWith("AES") ? 16 : 8;
            for (int step = 0; step < STEPS && !both.hasEnded(); step++) {
                if (step == 0 && random.nextInt(8) > 0 || random.nextInt(8) == 0) {
                    int mode = pick(Cipher.ENCRYPT_MODE, Cipher.DECRYPT_MODE);
                    boolean isWrong = random.nextInt(10) == 0;
                    IvParameterSpec iv = name.contains("ECB") && !isWrong ? null : new IvParameterSpec(bytes(isWrong ? 5 : block));
                    Key[] key = KEYS.get(name.split("/")[0]);
                    both.run("init", (it, side) -> it.init(mode, key[side], iv));
                } else {
                    process(both, data(), "", random.nextInt(3) == 0);
                }
            }
        });
    }

    private Comparison<Cipher> ciphers(String name) throws Exception {
        return new Comparison<>("Cipher " + name, Cipher.getInstance(name, "SunJCE"), Cipher.getInstance(name, "CloudHSM"), differences);
    }

    /** One call of update or doFinal, in any of their forms. The JDK wants a new init after a failure. */
    private void process(Comparison<Cipher> both, byte[] data, String note, boolean isLast) {
        int form = random.nextInt(3);
        boolean hasSucceeded = both.call((isLast ? "doFinal" : "update") + note, (it, side) -> {
            if (form == 0) {
                return isLast ? it.doFinal(data) : orEmpty(it.update(data));
            }
            byte[] output = new byte[Math.max(it.getOutputSize(data.length), 256) + 3];
            int length;
            if (form == 1) {
                length = isLast ? it.doFinal(data, 0, data.length, output, 3) : it.update(data, 0, data.length, output, 3);
            } else {
                ByteBuffer in = ByteBuffer.allocateDirect(data.length).put(data).flip();
                ByteBuffer out = ByteBuffer.wrap(output).position(3);
                length = isLast ? it.doFinal(in, out) : it.update(in, out);
            }
            return Arrays.copyOfRange(output, 3, 3 + length);
        });
        if (!hasSucceeded) {
            both.end();
        }
    }

    /** Their encryptions are random, so each side decrypts what one of them has made. */
    @Test
    void gcmAndRsa() throws Exception {
        check(() -> {
            String name = pick("AES/GCM/NoPadding", "AES/GCM/NoPadding", "RSA/ECB/PKCS1Padding", "RSA/ECB/OAEPPadding");
            boolean isGcm = name.startsWith("AES");
            Comparison<Cipher> both = ciphers(name);
            byte[] plaintext = data();
            byte[] aad = bytes(pick(0, 1, 20));
            int tagBits = pick(128, 128, 128, 96, 104, 64, 100);
            byte[] iv = bytes(12);
            int limit = isGcm ? LIMIT : name.contains("OAEP") ? 214 : 245;
            byte[][] sealed = new byte[2][];
            AlgorithmParameters[] parameters = new AlgorithmParameters[2];
            boolean isSealed = both.run("init", (it, side) -> it.init(Cipher.ENCRYPT_MODE,
                    KEYS.get(isGcm ? "AES" : "RSA public")[side], isGcm ? new GCMParameterSpec(tagBits, iv) : null))
                    && (!isGcm || both.run("updateAAD", (it, side) -> it.updateAAD(aad)))
                    && both.call("doFinal" + beyond(plaintext.length, limit), (it, side) -> {
                        sealed[side] = it.doFinal(plaintext);
                        parameters[side] = it.getParameters();
                        return sealed[side].length;
                    });
            if (!isSealed) {
                return;
            }
            int maker = random.nextInt(2);
            byte[] input = Arrays.copyOf(sealed[maker], pick(sealed[maker].length, sealed[maker].length, sealed[maker].length + 1, 5));
            if (random.nextInt(4) == 0) {
                input[input.length - 1] ^= 1;
            }
            both.run("init", (it, side) -> it.init(Cipher.DECRYPT_MODE, KEYS.get(isGcm ? "AES" : "RSA")[side], parameters[maker]));
            if (isGcm) {
                both.run("updateAAD", (it, side) -> it.updateAAD(aad));
            }
            int cut = random.nextInt(input.length + 1);
            int inputLimit = isGcm ? LIMIT + tagBits / 8 : 256;
            process(both, Arrays.copyOf(input, cut), beyond(cut, inputLimit), false);
            if (isGcm && cut > 0 && random.nextInt(8) == 0 && !both.hasEnded()) {
                both.run("late updateAAD", (it, side) -> it.updateAAD(new byte[1]));
            } else if (!both.hasEnded()) {
                process(both, Arrays.copyOfRange(input, cut, input.length),
                        beyond(input.length, inputLimit) + (input.length == 5 ? " of 5 bytes" : ""), true);
            }
        });
    }

    @Test
    void signatures() throws Exception {
        check(() -> {
            String name = pick("SHA256withRSA", "NONEwithRSA", "RSASSA-PSS", "RSASSA-PSS", "SHA384withECDSA",
                    "SHA256withECDSAinP1363Format", "NONEwithECDSA", "Ed25519");
            String algorithm = name.contains("RSA") ? "RSA" : name.contains("ECDSA") ? "EC" : name;
            Comparison<Signature> both = new Comparison<>("Signature " + name,
                    jdkSignature(name), Signature.getInstance(name, "CloudHSM"), differences);
            ByteArrayOutputStream message = new ByteArrayOutputStream();
            PSSParameterSpec[] pss = {null};
            for (int step = 0; step < STEPS && !both.hasEnded(); step++) {
                int limit = name.equals("NONEwithRSA") ? 245 : name.equals("NONEwithECDSA") ? 64 : LIMIT;
                switch (random.nextInt(step == 0 ? 3 : 9)) {
                    case 0, 1 -> {
                        boolean signs = random.nextBoolean();
                        Key[] key = KEYS.get((random.nextInt(12) == 0 ? pick("RSA", "EC", "Ed25519") : algorithm) + (signs ? "" : " public"));
                        if (!both.run("init", (it, side) -> init(it, key[side]))) {
                            both.end();
                        }
                        message.reset();
                    }
                    case 2 -> {
                        PSSParameterSpec given = new PSSParameterSpec("SHA-256", "MGF1", MGF1ParameterSpec.SHA256, pick(0, 32, 222), 1);
                        if (name.equals("RSASSA-PSS") && both.run("setParameter", (it, side) -> it.setParameter(given))) {
                            pss[0] = given;
                        } else if (name.equals("RSASSA-PSS")) {
                            // The JDK takes the parameters before it throws.
                            both.end();
                        }
                    }
                    case 3, 4, 5 -> {
                        byte[] data = data();
                        if (both.run("update" + beyond(message.size() + data.length, limit), (it, side) -> it.update(data))) {
                            message.writeBytes(data);
                        }
                    }
                    case 6 -> {
                        String note = message.size() == 0 ? " of nothing" : beyond(message.size(), limit);
                        if (both.call("sign" + note, (it, side) -> {
                            byte[] signature = it.sign();
                            return reference(name, KEYS.get(algorithm + " public")[0], pss[0], message).verify(signature);
                        })) {
                            message.reset();
                        } else {
                            both.end();
                        }
                    }
                    default -> verify(both, () -> reference(name, KEYS.get(algorithm)[0], pss[0], message).sign(), message);
                }
            }
        });
    }

    private void verify(Comparison<Signature> both, Callable<byte[]> sign, ByteArrayOutputStream message) {
        byte[] good;
        try {
            good = sign.call();
        } catch (Exception e) {
            return;
        }
        String fault = pick("good", "good", "altered", "short", "empty");
        byte[] signature = Arrays.copyOf(good, fault.equals("short") ? good.length - 1 : fault.equals("empty") ? 0 : good.length);
        if (fault.equals("altered")) {
            signature[signature.length - 9] ^= 1;
        }
        if (both.call("verify " + fault + (message.size() == 0 ? " of nothing" : ""), (it, side) -> it.verify(signature))) {
            message.reset();
        } else {
            both.end();
        }
    }

    /** JDK 17 has NONEwithRSA only as an adapter, which no provider lists. */
    private static Signature jdkSignature(String name) throws Exception {
        return Signature.getInstance(name, name.equals("NONEwithRSA") ? "SunJCE" : name.contains("RSA") ? "SunRsaSign" : "SunEC");
    }

    private static void init(Signature signature, Key key) throws InvalidKeyException {
        if (key instanceof PrivateKey privateKey) {
            signature.initSign(privateKey);
        } else {
            signature.initVerify((PublicKey) key);
        }
    }

    /** The JDK's signature, which has taken the message. */
    private static Signature reference(String name, Key key, PSSParameterSpec pss, ByteArrayOutputStream message) throws Exception {
        Signature signature = jdkSignature(name);
        init(signature, key);
        if (pss != null) {
            signature.setParameter(pss);
        }
        signature.update(message.toByteArray());
        return signature;
    }

    @Test
    void macs() throws Exception {
        check(() -> {
            String name = pick("HmacSHA1", "HmacSHA256", "HmacSHA512");
            Comparison<Mac> both = new Comparison<>("Mac " + name, Mac.getInstance(name, "SunJCE"), Mac.getInstance(name, "CloudHSM"), differences);
            int total = 0;
            for (int step = 0; step < STEPS && !both.hasEnded(); step++) {
                byte[] data = data();
                int choice = random.nextInt(step == 0 ? 2 : 7);
                Key[] key = KEYS.get(pick("HmacSHA256", "HmacSHA256", "HmacSHA256", "RSA"));
                int room = pick(19, 64);
                boolean hasSucceeded = switch (choice) {
                    case 0 -> both.run("init", (it, side) -> it.init(key[side]));
                    case 1 -> both.run("reset", (it, side) -> it.reset());
                    case 2 -> both.call("doFinal", (it, side) -> it.doFinal());
                    case 3 -> both.call("doFinal into " + room, (it, side) -> {
                        byte[] output = new byte[room];
                        it.doFinal(output, 0);
                        return output;
                    });
                    default -> both.run("update" + beyond(total + data.length, LIMIT), (it, side) -> it.update(ByteBuffer.wrap(data)));
                };
                total = !hasSucceeded ? total : choice > 3 ? total + data.length : 0;
            }
        });
    }

    @Test
    void agreements() throws Exception {
        KeyPairGenerator generator = KeyPairGenerator.getInstance("EC", "SunEC");
        generator.initialize(384);
        Key otherCurve = generator.generateKeyPair().getPublic();
        check(() -> {
            Comparison<KeyAgreement> both = new Comparison<>("KeyAgreement", KeyAgreement.getInstance("ECDH", "SunEC"),
                    KeyAgreement.getInstance("ECDH", "CloudHSM"), differences);
            for (int step = 0; step < STEPS && !both.hasEnded(); step++) {
                Key[] key = KEYS.get(pick("EC", "EC", "EC", "RSA", "AES"));
                Key peer = pick(KEYS.get("EC public")[0], KEYS.get("EC public")[0], KEYS.get("RSA public")[0], otherCurve);
                boolean isLast = random.nextInt(8) > 0;
                int room = pick(31, 32);
                boolean hasSucceeded = switch (step < 3 && random.nextInt(5) > 0 ? step : random.nextInt(4)) {
                    case 0 -> both.run("init", (it, side) -> it.init(key[side]));
                    case 1 -> both.call("doPhase" + (isLast ? "" : " not last"), (it, side) -> it.doPhase(peer, isLast));
                    case 2 -> both.call("generateSecret", (it, side) -> it.generateSecret());
                    default -> both.call("generateSecret into " + room, (it, side) -> it.generateSecret(new byte[room], 0));
                };
                if (!hasSucceeded) {
                    both.end();
                }
            }
        });
    }

    @Test
    void keyFactories() throws Exception {
        check(() -> {
            String name = pick("RSA", "EC", "Ed25519");
            Comparison<KeyFactory> both = new Comparison<>("KeyFactory " + name,
                    KeyFactory.getInstance(name, Jdk.provider("KeyFactory", name)), KeyFactory.getInstance(name, "CloudHSM"), differences);
            String of = pick(name, name, name, "RSA", "EC", "Ed25519");
            boolean isPublic = random.nextBoolean();
            Key key = KEYS.get(of + (isPublic ? " public" : ""))[0];
            byte[] encoded = Arrays.copyOf(key.getEncoded(), pick(key.getEncoded().length, key.getEncoded().length, 0, 31));
            KeySpec spec = pick(new X509EncodedKeySpec(encoded), new PKCS8EncodedKeySpec(encoded));
            Class<? extends KeySpec> wanted = pick(X509EncodedKeySpec.class, RSAPublicKeySpec.class, ECPublicKeySpec.class, PKCS8EncodedKeySpec.class);
            both.call("generatePublic", (it, side) -> it.generatePublic(spec).getEncoded());
            both.call("generatePrivate", (it, side) -> it.generatePrivate(spec).getAlgorithm());
            both.call("translateKey of " + of, (it, side) -> it.translateKey(key).getAlgorithm());
            both.call("getKeySpec of " + of, (it, side) -> it.getKeySpec(KEYS.get(of + " public")[0], wanted).getClass());
        });
    }

    @Test
    void keyStores() throws Exception {
        char[] password = "changeit".toCharArray();
        Certificate[] certificates = Stream.of("a", "b").map(it -> PlaceholderCertificate.of(it, (HsmPrivateKey) KEYS.get("EC")[1]))
                .toArray(Certificate[]::new);
        check(() -> {
            KeyStore ours = KeyStore.getInstance("CloudHSM");
            Comparison<KeyStore> both = new Comparison<>("KeyStore", KeyStore.getInstance("JCEKS"), ours, differences);
            String prefix = "differential-" + UUID.randomUUID();
            both.run("load", (it, side) -> it.load(null, null));
            Set<String> keyAliases = new HashSet<>();
            for (int step = 0; step < STEPS && !both.hasEnded(); step++) {
                String alias = prefix + pick("-one", ".two");
                String note = keyAliases.contains(alias) ? " of a key" : "";
                Certificate certificate = pick(certificates);
                Key key = KEYS.get(pick("EC", "AES"))[0];
                switch (random.nextInt(5)) {
                    case 0 -> {
                        Certificate[] chain = key instanceof PrivateKey ? certificates : null;
                        if (both.run("setKeyEntry" + note, (it, side) -> it.setKeyEntry(alias, key, password, chain))) {
                            keyAliases.add(alias);
                        }
                    }
                    case 1 -> both.run("setCertificateEntry" + note, (it, side) -> it.setCertificateEntry(alias, certificate));
                    case 2 -> both.call("deleteEntry" + note, (it, side) -> {
                        it.deleteEntry(alias);
                        return it.containsAlias(alias);
                    });
                    default -> { }
                }
                if (!both.hasEnded()) {
                    both.call("entry", (it, side) -> Arrays.asList(it.containsAlias(alias), it.isKeyEntry(alias), it.isCertificateEntry(alias),
                            Collections.list(it.aliases()).contains(alias), it.getKey(alias, password) == null,
                            Objects.hashCode(it.getCertificate(alias)), it.getCreationDate(alias) == null,
                            it.entryInstanceOf(alias, KeyStore.PrivateKeyEntry.class), it.entryInstanceOf(alias, KeyStore.SecretKeyEntry.class),
                            it.isKeyEntry(alias) ? it.getEntry(alias, new KeyStore.PasswordProtection(password)).getClass() : null));
                }
                if (!both.hasEnded() && (keyAliases.contains(alias) || random.nextInt(8) == 0)) {
                    both.call("getCertificateChain" + (keyAliases.contains(alias) ? " of a key" : ""),
                            (it, side) -> it.getCertificateChain(alias) == null ? "null" : "a chain of " + it.getCertificateChain(alias).length);
                }
            }
            for (String alias : keyAliases) {
                ((HsmKey) ours.getKey(alias, null)).destroy();
            }
        });
    }
}
