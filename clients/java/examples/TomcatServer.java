import jakarta.servlet.http.HttpServlet;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.io.IOException;
import org.apache.catalina.Context;
import org.apache.catalina.connector.Connector;
import org.apache.catalina.startup.Tomcat;
import org.apache.tomcat.util.net.SSLHostConfig;
import org.apache.tomcat.util.net.SSLHostConfigCertificate;

/**
 * Tomcat with its private key in the HSM: {@code FOLDER KEYSTORE PASSWORD ALIAS ADDRESS PORT}. Java has the
 * provider from its security properties, as an installed Tomcat would. It ends when its standard input does.
 */
public final class TomcatServer {
    public static void main(String[] arguments) throws Exception {
        Tomcat tomcat = new Tomcat();
        tomcat.setBaseDir(arguments[0]);

        // As in server.xml: certificateKeystoreType="CLOUDHSM" certificateKeyAlias="…".
        SSLHostConfig host = new SSLHostConfig();
        SSLHostConfigCertificate certificate =
                new SSLHostConfigCertificate(host, SSLHostConfigCertificate.Type.UNDEFINED);
        certificate.setCertificateKeystoreType("CLOUDHSM");
        certificate.setCertificateKeystoreFile(arguments[1]);
        certificate.setCertificateKeystorePassword(arguments[2]);
        certificate.setCertificateKeyAlias(arguments[3]);
        host.addCertificate(certificate);

        Connector connector = new Connector();
        connector.setProperty("address", arguments[4]);
        connector.setPort(Integer.parseInt(arguments[5]));
        connector.setSecure(true);
        connector.setScheme("https");
        connector.setProperty("SSLEnabled", "true");
        connector.addSslHostConfig(host);
        tomcat.setConnector(connector);

        Context context = tomcat.addContext("", arguments[0]);
        Tomcat.addServlet(context, "hello", new HttpServlet() {
            private static final long serialVersionUID = 1L;

            @Override
            protected void doGet(HttpServletRequest request, HttpServletResponse response) throws IOException {
                response.getWriter().println("hello over " + request.getAttribute("org.apache.tomcat.util.net.secure_protocol_version"));
            }
        });
        context.addServletMapping("/", "hello");
        tomcat.start();
        System.out.println("port " + connector.getLocalPort());
        while (System.in.read() >= 0) {
            // Run until the parent process has gone.
        }
        tomcat.stop();
    }
}
