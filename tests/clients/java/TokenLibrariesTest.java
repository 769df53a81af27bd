package strongroom.jce;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.auth0.jwt.JWT;
import com.auth0.jwt.algorithms.Algorithm;
import com.nimbusds.jose.EncryptionMethod;
import com.nimbusds.jose.JWEAlgorithm;
import com.nimbusds.jose.JWEHeader;
import com.nimbusds.jose.JWEObject;
import com.nimbusds.jose.Payload;
import com.nimbusds.jose.crypto.RSADecrypter;
import com.nimbusds.jose.crypto.RSAEncrypter;
import com.nimbusds.jose.jwk.JWKSet;
import com.nimbusds.jose.jwk.source.ImmutableJWKSet;
import io.jsonwebtoken.Jwts;
import java.security.Provider;
import java.security.interfaces.RSAPrivateKey;
import java.security.interfaces.RSAPublicKey;
import java.util.List;
import java.util.Map;
import javax.crypto.SecretKey;
import org.jose4j.jca.ProviderContext;
import org.jose4j.jwe.JsonWebEncryption;
import org.jose4j.jws.JsonWebSignature;
import org.junit.jupiter.api.Test;
import org.springframework.security.oauth2.jwt.JwtClaimsSet;
import org.springframework.security.oauth2.jwt.JwtEncoderParameters;
import org.springframework.security.oauth2.jwt.NimbusJwtDecoder;
import org.springframework.security.oauth2.jwt.NimbusJwtEncoder;

/** JWS and JWE, as the table in jce.md has them. */
class TokenLibrariesTest {
    @Test
    void nimbusDecryptsWithAndWithoutTheProviderNamed() throws Exception {
        Fixture rsa = Fixture.of("RSA");
        Fixture.with("readableUnwrappedKeys", () -> {
            for (Provider provider : new Provider[] {null, Fixture.PROVIDER}) {
                for (EncryptionMethod method : List.of(EncryptionMethod.A256GCM, EncryptionMethod.A128CBC_HS256)) {
                    JWEObject sent = new JWEObject(new JWEHeader(JWEAlgorithm.RSA_OAEP_256, method), new Payload("text"));
                    sent.encrypt(new RSAEncrypter((RSAPublicKey) rsa.publicKey()));
                    RSADecrypter decrypter = new RSADecrypter(rsa.key());
                    decrypter.getJCAContext().setKeyEncryptionProvider(provider);
                    JWEObject received = JWEObject.parse(sent.serialize());
                    received.decrypt(decrypter);
                    assertEquals("text", received.getPayload().toString());
                }
            }
            assertNull(rsa.key().getEncoded());
        });
    }

    @Test
    void nimbusKeepsAGcmContentKeyInTheHsm() throws Exception {
        Fixture rsa = Fixture.of("RSA");
        JWEObject sent = new JWEObject(new JWEHeader(JWEAlgorithm.RSA_OAEP_256, EncryptionMethod.A256GCM), new Payload("text"));
        sent.encrypt(new RSAEncrypter((RSAPublicKey) rsa.publicKey()));
        RSADecrypter decrypter = new RSADecrypter(rsa.key());
        decrypter.getJCAContext().setProvider(Fixture.PROVIDER);
        JWEObject received = JWEObject.parse(sent.serialize());
        received.decrypt(decrypter);
        assertEquals("text", received.getPayload().toString());
    }

    @Test
    void springSecurityEncodesWithAnOpaqueKey() throws Exception {
        Fixture.with("opaqueRsaKeys", () -> {
            Fixture rsa = Fixture.of("RSA");
            JWKSet keys = new JWKSet(com.nimbusds.jose.jwk.RSAKey.load(rsa.store(), rsa.alias(), Fixture.PASSWORD));
            String token = new NimbusJwtEncoder(new ImmutableJWKSet<>(keys))
                    .encode(JwtEncoderParameters.from(JwtClaimsSet.builder().subject("alice").build())).getTokenValue();
            assertEquals("alice", NimbusJwtDecoder.withPublicKey((RSAPublicKey) rsa.publicKey()).build().decode(token).getSubject());
        });
    }

    @Test
    void auth0SignsWithTheDefaultKey() throws Exception {
        Fixture rsa = Fixture.of("RSA");
        String token = JWT.create().withSubject("alice").sign(Algorithm.RSA256(null, (RSAPrivateKey) rsa.key()));
        assertEquals("alice", JWT.require(Algorithm.RSA256((RSAPublicKey) rsa.publicKey(), null)).build().verify(token).getSubject());
    }

    @Test
    void jjwtSigns() throws Exception {
        for (String algorithm : List.of("RSA", "EC", "Ed25519")) {
            Fixture fixture = Fixture.of(algorithm);
            var how = Map.of("RSA", Jwts.SIG.PS256, "EC", Jwts.SIG.ES256, "Ed25519", Jwts.SIG.EdDSA).get(algorithm);
            String token = Jwts.builder().subject("alice").provider(Fixture.PROVIDER).signWith(fixture.key(), how).compact();
            assertEquals("alice", Jwts.parser().verifyWith(fixture.publicKey()).build().parseSignedClaims(token).getPayload().getSubject());
        }
    }

    @Test
    void jjwtAuthenticates() throws Exception {
        SecretKey key = Fixture.secretKey("HmacSHA256");
        String token = Jwts.builder().subject("alice").signWith(key, Jwts.SIG.HS256).compact();
        assertEquals("alice", Jwts.parser().verifyWith(key).build().parseSignedClaims(token).getPayload().getSubject());
    }

    @Test
    void jjwtDecrypts() throws Exception {
        Fixture.with("readableUnwrappedKeys", () -> {
            for (String algorithm : List.of("RSA", "EC")) {
                Fixture fixture = Fixture.of(algorithm);
                var how = algorithm.equals("RSA") ? Jwts.KEY.RSA_OAEP_256 : Jwts.KEY.ECDH_ES_A256KW;
                String token = Jwts.builder().subject("alice").encryptWith(fixture.publicKey(), how, Jwts.ENC.A256GCM).compact();
                assertEquals("alice", Jwts.parser().decryptWith(fixture.key()).build().parseEncryptedClaims(token).getPayload().getSubject());
            }
        });
    }

    @Test
    void jose4jSigns() throws Exception {
        for (String[] names : new String[][] {{"RSA", "RS256"}, {"RSA", "PS256"}, {"EC", "ES256"}}) {
            Fixture fixture = Fixture.of(names[0]);
            JsonWebSignature signed = new JsonWebSignature();
            signed.setAlgorithmHeaderValue(names[1]);
            signed.setPayload("text");
            signed.setKey(fixture.key());
            signed.setProviderContext(namingTheProvider());
            JsonWebSignature received = new JsonWebSignature();
            received.setCompactSerialization(signed.getCompactSerialization());
            received.setKey(fixture.publicKey());
            assertTrue(received.verifySignature(), names[1]);
        }
    }

    private static ProviderContext namingTheProvider() {
        ProviderContext context = new ProviderContext();
        context.getSuppliedKeyProviderContext().setGeneralProvider("CloudHSM");
        return context;
    }

    @Test
    void jose4jDecrypts() throws Exception {
        Fixture.with("readableUnwrappedKeys", () -> Fixture.with("typedEcKeys", () -> {
            for (String[] names : new String[][] {{"RSA", "RSA-OAEP"}, {"RSA", "RSA-OAEP-256"}, {"EC", "ECDH-ES"}}) {
                Fixture fixture = Fixture.of(names[0]);
                JsonWebEncryption sent = new JsonWebEncryption();
                sent.setAlgorithmHeaderValue(names[1]);
                sent.setEncryptionMethodHeaderParameter("A256GCM");
                sent.setPayload("text");
                sent.setKey(fixture.publicKey());
                JsonWebEncryption received = new JsonWebEncryption();
                received.setCompactSerialization(sent.getCompactSerialization());
                received.setKey(fixture.key());
                received.setProviderContext(namingTheProvider());
                assertEquals("text", received.getPayload(), names[1]);
            }
        }));
    }
}
