package strongroom.jce;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.netty.buffer.ByteBufAllocator;
import io.netty.handler.ssl.ClientAuth;
import io.netty.handler.ssl.SslContext;
import io.netty.handler.ssl.SslContextBuilder;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.nio.ByteBuffer;
import java.security.KeyPair;
import java.time.Duration;
import java.util.List;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLEngine;
import javax.net.ssl.SSLException;
import org.apache.sshd.client.SshClient;
import org.apache.sshd.client.config.hosts.HostConfigEntryResolver;
import org.apache.sshd.client.session.ClientSession;
import org.apache.sshd.common.config.keys.KeyUtils;
import org.apache.sshd.common.keyprovider.KeyIdentityProvider;
import org.apache.sshd.common.keyprovider.KeyPairProvider;
import org.apache.sshd.server.SshServer;
import org.eclipse.jetty.server.HttpConfiguration;
import org.eclipse.jetty.server.HttpConnectionFactory;
import org.eclipse.jetty.server.Server;
import org.eclipse.jetty.server.ServerConnector;
import org.eclipse.jetty.util.ssl.SslContextFactory;
import org.junit.jupiter.api.Test;

/** TLS and SSH, as the table in jce.md has them. With the property {@code providerFirst}, the provider leads the list. */
class NetworkLibrariesTest {
    private static final Duration TIMEOUT = Duration.ofMinutes(1);

    @Test
    void nettyShakesHandsAndRenamesNoKey() throws Exception {
        for (String protocol : List.of("TLSv1.2", "TLSv1.3")) {
            Fixture server = Fixture.of("RSA");
            Fixture client = Fixture.of("EC");
            KeyManagerFactory keys = KeyManagerFactory.getInstance("SunX509");
            keys.init(server.store(), Fixture.PASSWORD);
            SslContext ofServer = SslContextBuilder.forServer(keys).trustManager(client.certificate())
                    .clientAuth(ClientAuth.REQUIRE).protocols(protocol).build();
            SslContext ofClient = SslContextBuilder.forClient().keyStoreType("CloudHSM").keyManager(client.key(), client.certificate())
                    .trustManager(server.certificate()).endpointIdentificationAlgorithm(null).build();
            SSLEngine serverEngine = ofServer.newEngine(ByteBufAllocator.DEFAULT);
            shakeHands(ofClient.newEngine(ByteBufAllocator.DEFAULT), serverEngine);
            assertEquals(client.certificate(), serverEngine.getSession().getPeerCertificates()[0]);
            assertEquals(client.alias(), ((HsmKey) client.key()).label());
        }
    }

    private static void shakeHands(SSLEngine... engines) throws SSLException {
        ByteBuffer[] inbound = {ByteBuffer.allocate(1 << 17), ByteBuffer.allocate(1 << 17)};
        for (int step = 0; step < 40; step++) {
            SSLEngine engine = engines[step % 2];
            engine.unwrap(inbound[step % 2].flip(), ByteBuffer.allocate(1 << 15));
            inbound[step % 2].compact();
            for (Runnable task; (task = engine.getDelegatedTask()) != null; ) {
                task.run();
            }
            engine.wrap(ByteBuffer.allocate(0), inbound[1 - step % 2]);
        }
    }

    @Test
    void jettyServes() throws Exception {
        for (String algorithm : List.of("RSA", "EC", "Ed25519")) {
            Fixture fixture = Fixture.of(algorithm);
            SslContextFactory.Server tls = new SslContextFactory.Server();
            tls.setKeyStore(fixture.store());
            tls.setKeyStorePassword(new String(Fixture.PASSWORD));
            tls.setCertAlias(fixture.alias());
            Server server = new Server();
            ServerConnector connector = new ServerConnector(server, tls, new HttpConnectionFactory(new HttpConfiguration()));
            connector.setHost("localhost");
            server.addConnector(connector);
            server.start();
            try {
                HttpRequest request = HttpRequest.newBuilder(URI.create("https://localhost:" + connector.getLocalPort())).timeout(TIMEOUT).build();
                SSLContext context = fixture.clientContext();
                // The second resumes the session.
                for (int connection = 0; connection < 2; connection++) {
                    HttpClient client = HttpClient.newBuilder().sslContext(context).build();
                    assertEquals(404, client.send(request, HttpResponse.BodyHandlers.discarding()).statusCode());
                }
            } finally {
                server.stop();
            }
        }
    }

    @Test
    void sshdHasHostAndUserKeysInTheHsm() throws Exception {
        System.setProperty("org.apache.sshd.security.provider.BC.enabled", "false");
        for (String algorithm : List.of("RSA", "EC")) {
            Fixture fixture = Fixture.of(algorithm);
            KeyPair pair = new KeyPair(fixture.publicKey(), fixture.key());
            try (SshServer server = SshServer.setUpDefaultServer(); SshClient client = SshClient.setUpDefaultClient()) {
                server.setHost("127.0.0.1");
                server.setKeyPairProvider(KeyPairProvider.wrap(pair));
                server.setPublickeyAuthenticator((user, key, session) -> KeyUtils.compareKeys(key, pair.getPublic()));
                server.start();
                client.setHostConfigEntryResolver(HostConfigEntryResolver.EMPTY);
                client.setKeyIdentityProvider(KeyIdentityProvider.wrapKeyPairs(pair));
                client.start();
                try (ClientSession session = client.connect("alice", "127.0.0.1", server.getPort()).verify(TIMEOUT).getSession()) {
                    assertTrue(session.auth().verify(TIMEOUT).isSuccess());
                }
            }
        }
    }
}
