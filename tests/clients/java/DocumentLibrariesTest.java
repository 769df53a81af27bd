package strongroom.jce;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.amazonaws.encryptionsdk.AwsCrypto;
import com.amazonaws.encryptionsdk.jce.JceMasterKey;
import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.OutputStream;
import java.nio.charset.StandardCharsets;
import java.security.InvalidAlgorithmParameterException;
import java.security.spec.MGF1ParameterSpec;
import java.util.Date;
import java.util.List;
import java.util.concurrent.TimeUnit;
import javax.crypto.KeyGenerator;
import javax.crypto.SecretKey;
import javax.crypto.spec.OAEPParameterSpec;
import javax.crypto.spec.PSource;
import javax.xml.parsers.DocumentBuilderFactory;
import org.apache.pdfbox.io.RandomAccessReadBuffer;
import org.apache.pdfbox.pdfparser.PDFParser;
import org.apache.pdfbox.pdmodel.PDDocument;
import org.apache.pdfbox.pdmodel.PDPage;
import org.apache.pdfbox.pdmodel.encryption.AccessPermission;
import org.apache.pdfbox.pdmodel.encryption.PDEncryption;
import org.apache.pdfbox.pdmodel.encryption.PublicKeyDecryptionMaterial;
import org.apache.pdfbox.pdmodel.encryption.PublicKeyProtectionPolicy;
import org.apache.pdfbox.pdmodel.encryption.PublicKeyRecipient;
import org.apache.xml.security.Init;
import org.apache.xml.security.encryption.XMLCipher;
import org.apache.xml.security.keys.KeyInfo;
import org.bouncycastle.asn1.pkcs.PKCSObjectIdentifiers;
import org.bouncycastle.bcpg.HashAlgorithmTags;
import org.bouncycastle.bcpg.PublicKeyAlgorithmTags;
import org.bouncycastle.bcpg.PublicKeyPacket;
import org.bouncycastle.bcpg.SymmetricKeyAlgorithmTags;
import org.bouncycastle.cms.CMSAlgorithm;
import org.bouncycastle.cms.CMSEnvelopedData;
import org.bouncycastle.cms.CMSEnvelopedDataGenerator;
import org.bouncycastle.cms.CMSProcessableByteArray;
import org.bouncycastle.cms.jcajce.JceCMSContentEncryptorBuilder;
import org.bouncycastle.cms.jcajce.JceKeyTransEnvelopedRecipient;
import org.bouncycastle.cms.jcajce.JceKeyTransRecipientInfoGenerator;
import org.bouncycastle.openpgp.PGPEncryptedDataGenerator;
import org.bouncycastle.openpgp.PGPEncryptedDataList;
import org.bouncycastle.openpgp.PGPPublicKey;
import org.bouncycastle.openpgp.PGPPublicKeyEncryptedData;
import org.bouncycastle.openpgp.PGPSignature;
import org.bouncycastle.openpgp.PGPSignatureGenerator;
import org.bouncycastle.openpgp.operator.bc.BcPGPContentVerifierBuilderProvider;
import org.bouncycastle.openpgp.operator.bc.BcPGPDataEncryptorBuilder;
import org.bouncycastle.openpgp.operator.bc.BcPublicKeyKeyEncryptionMethodGenerator;
import org.bouncycastle.openpgp.operator.jcajce.JcaPGPContentSignerBuilder;
import org.bouncycastle.openpgp.operator.jcajce.JcaPGPKeyConverter;
import org.bouncycastle.openpgp.operator.jcajce.JcaPGPPrivateKey;
import org.bouncycastle.openpgp.operator.jcajce.JcePublicKeyDataDecryptorFactoryBuilder;
import org.bouncycastle.operator.jcajce.JcaAlgorithmParametersConverter;
import org.junit.jupiter.api.Test;
import org.w3c.dom.Document;

/** Encrypted messages and documents, as the table in jce.md has them. */
class DocumentLibrariesTest {
    private static final OAEPParameterSpec OAEP_256 =
            new OAEPParameterSpec("SHA-256", "MGF1", MGF1ParameterSpec.SHA256, PSource.PSpecified.DEFAULT);

    @Test
    @SuppressWarnings("deprecation")
    void encryptionSdkWorksWithRsa() throws Exception {
        Fixture rsa = Fixture.of("RSA");
        JceMasterKey master = JceMasterKey.getInstance(rsa.publicKey(), rsa.key(), "hsm", "rsa", "RSA/ECB/OAEPWithSHA-256AndMGF1Padding");
        byte[] sealed = AwsCrypto.standard().encryptData(master, Fixture.MESSAGE).getResult();
        assertArrayEquals(Fixture.MESSAGE, AwsCrypto.standard().decryptData(master, sealed).getResult());
    }

    @Test
    @SuppressWarnings("deprecation")
    void encryptionSdkWithAesIsRefusedOrGetsAWarning() throws Exception {
        JceMasterKey master = JceMasterKey.getInstance(Fixture.secretKey("AES"), "hsm", "aes", "AES/GCM/NoPadding");
        Fixture.with("refuseGivenIv", () -> assertInstanceOf(InvalidAlgorithmParameterException.class,
                assertThrows(RuntimeException.class, () -> AwsCrypto.standard().encryptData(master, Fixture.MESSAGE)).getCause()));
        try (LoggedWarnings warnings = new LoggedWarnings()) {
            AwsCrypto.standard().encryptData(master, Fixture.MESSAGE);
            assertTrue(warnings.messages.poll(1, TimeUnit.MINUTES).contains("CANNOT BE DECRYPTED"));
        }
    }

    @Test
    void cmsDecryptsWithTheProviderNamed() throws Exception {
        Fixture rsa = Fixture.of("RSA");
        var oaep = new JcaAlgorithmParametersConverter().getAlgorithmIdentifier(PKCSObjectIdentifiers.id_RSAES_OAEP, OAEP_256);
        for (var recipient : List.of(new JceKeyTransRecipientInfoGenerator(rsa.certificate(), oaep),
                new JceKeyTransRecipientInfoGenerator(rsa.certificate()))) {
            for (var content : List.of(CMSAlgorithm.AES256_CBC, CMSAlgorithm.AES128_GCM)) {
                CMSEnvelopedDataGenerator generator = new CMSEnvelopedDataGenerator();
                generator.addRecipientInfoGenerator(recipient.setProvider("SunJCE"));
                CMSEnvelopedData sealed = generator.generate(new CMSProcessableByteArray(Fixture.MESSAGE),
                        new JceCMSContentEncryptorBuilder(content).setProvider("SunJCE").build());
                assertArrayEquals(Fixture.MESSAGE, sealed.getRecipientInfos().iterator().next()
                        .getContent(new JceKeyTransEnvelopedRecipient(rsa.key()).setProvider(Fixture.PROVIDER)));
            }
        }
    }

    @Test
    void xmlIsDecrypted() throws Exception {
        Fixture rsa = Fixture.of("RSA");
        Init.init();
        DocumentBuilderFactory factory = DocumentBuilderFactory.newDefaultNSInstance();
        Document document = factory.newDocumentBuilder().parse(new ByteArrayInputStream("<a>text</a>".getBytes(StandardCharsets.UTF_8)));
        SecretKey content = KeyGenerator.getInstance("AES", "SunJCE").generateKey();
        XMLCipher wrapper = XMLCipher.getInstance(XMLCipher.RSA_OAEP);
        wrapper.init(XMLCipher.WRAP_MODE, rsa.publicKey());
        XMLCipher encryption = XMLCipher.getInstance(XMLCipher.AES_256_GCM);
        encryption.init(XMLCipher.ENCRYPT_MODE, content);
        KeyInfo info = new KeyInfo(document);
        info.add(wrapper.encryptKey(document, content));
        encryption.getEncryptedData().setKeyInfo(info);
        encryption.doFinal(document, document.getDocumentElement(), false);
        Fixture.with("readableUnwrappedKeys", () -> {
            XMLCipher decryption = XMLCipher.getInstance();
            decryption.init(XMLCipher.DECRYPT_MODE, null);
            decryption.setKEK(rsa.key());
            assertEquals("text", decryption.doFinal(document, document.getDocumentElement()).getDocumentElement().getTextContent());
        });
    }

    @Test
    void pdfIsDecrypted() throws Exception {
        Fixture rsa = Fixture.of("RSA");
        ByteArrayOutputStream file = new ByteArrayOutputStream();
        try (PDDocument document = new PDDocument()) {
            document.addPage(new PDPage());
            document.getDocumentInformation().setTitle("text");
            PublicKeyRecipient recipient = new PublicKeyRecipient();
            recipient.setX509(rsa.certificate());
            recipient.setPermission(AccessPermission.getOwnerAccessPermission());
            PublicKeyProtectionPolicy policy = new PublicKeyProtectionPolicy();
            policy.addRecipient(recipient);
            policy.setEncryptionKeyLength(256);
            document.protect(policy);
            document.save(file);
        }
        Fixture.with("readableUnwrappedKeys", () -> {
            // PDFBox would read a key store from a stream, as PKCS#12.
            PDFParser parser = new PDFParser(new RandomAccessReadBuffer(file.toByteArray())) {
                @Override
                protected void prepareDecryption() throws IOException {
                    PDEncryption encryption = new PDEncryption(document.getEncryptionDictionary());
                    securityHandler = encryption.getSecurityHandler();
                    securityHandler.prepareForDecryption(encryption, document.getDocumentID(),
                            new PublicKeyDecryptionMaterial(rsa.store(), rsa.alias(), new String(Fixture.PASSWORD)));
                }
            };
            try (PDDocument document = parser.parse()) {
                assertEquals("text", document.getDocumentInformation().getTitle());
            }
        });
    }

    @Test
    void openPgpSigns() throws Exception {
        Fixture rsa = Fixture.of("RSA");
        PGPPublicKey key = pgpKey(rsa);
        PGPSignatureGenerator generator = new PGPSignatureGenerator(
                new JcaPGPContentSignerBuilder(PublicKeyAlgorithmTags.RSA_GENERAL, HashAlgorithmTags.SHA256).setProvider(Fixture.PROVIDER), key);
        generator.init(PGPSignature.BINARY_DOCUMENT, new JcaPGPPrivateKey(key, rsa.key()));
        generator.update(Fixture.MESSAGE);
        PGPSignature signature = generator.generate();
        signature.init(new BcPGPContentVerifierBuilderProvider(), key);
        signature.update(Fixture.MESSAGE);
        assertTrue(signature.verify());
    }

    @Test
    void openPgpDecrypts() throws Exception {
        Fixture rsa = Fixture.of("RSA");
        PGPPublicKey key = pgpKey(rsa);
        PGPEncryptedDataGenerator generator = new PGPEncryptedDataGenerator(new BcPGPDataEncryptorBuilder(SymmetricKeyAlgorithmTags.AES_256));
        generator.addMethod(new BcPublicKeyKeyEncryptionMethodGenerator(key));
        ByteArrayOutputStream file = new ByteArrayOutputStream();
        try (OutputStream stream = generator.open(file, Fixture.MESSAGE.length)) {
            stream.write(Fixture.MESSAGE);
        }
        var sealed = (PGPPublicKeyEncryptedData) new PGPEncryptedDataList(file.toByteArray()).get(0);
        var decryption = new JcePublicKeyDataDecryptorFactoryBuilder().setProvider(Fixture.PROVIDER).setContentProvider("SunJCE").build(rsa.key());
        assertArrayEquals(Fixture.MESSAGE, sealed.getDataStream(decryption).readAllBytes());
    }

    private static PGPPublicKey pgpKey(Fixture rsa) throws Exception {
        return new JcaPGPKeyConverter().getPGPPublicKey(PublicKeyPacket.VERSION_4, PublicKeyAlgorithmTags.RSA_GENERAL, rsa.publicKey(), new Date());
    }
}
