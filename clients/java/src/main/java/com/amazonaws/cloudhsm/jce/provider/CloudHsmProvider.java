package com.amazonaws.cloudhsm.jce.provider;

import com.amazonaws.cloudhsm.jce.jni.AuthenticationStrategy;
import com.amazonaws.cloudhsm.jce.jni.exception.InternalException;
import com.amazonaws.cloudhsm.jce.jni.exception.ProviderInitializationException;
import com.amazonaws.cloudhsm.jce.provider.authentication.AuthenticationStrategyCallback;
import java.io.IOException;
import java.security.AuthProvider;
import java.security.Provider;
import java.util.Arrays;
import java.util.UUID;
import javax.security.auth.Subject;
import javax.security.auth.callback.Callback;
import javax.security.auth.callback.CallbackHandler;
import javax.security.auth.callback.PasswordCallback;
import javax.security.auth.callback.UnsupportedCallbackException;
import javax.security.auth.login.LoginException;
import strongroom.jce.Credentials;
import strongroom.jce.Hsm;
import strongroom.jce.Services;

/**
 * A cluster of HSMs as a provider of the Java Cryptography Architecture.
 *
 * <p>One instance is one cluster and one login. Programs log in by {@link #login}, or leave it to the system
 * properties or the environment: {@code HSM_USER} and {@code HSM_PASSWORD}.
 */
public final class CloudHsmProvider extends AuthProvider implements AutoCloseable {
    private static final long serialVersionUID = 1L;

    /** The name of a provider that has its cluster from the configuration file. */
    public static final String PROVIDER_NAME = "CloudHSM";
    /** The type of key stores whose keys are in the HSM. */
    public static final String CLOUDHSM_KEYSTORE_TYPE = "CloudHSM";

    private final transient Hsm hsm;
    private transient CallbackHandler handler;

    /**
     * A provider for the cluster of this process's configuration.
     *
     * @throws ProviderInitializationException if that is wrong, or no HSM answers
     */
    public CloudHsmProvider() throws IOException, ProviderInitializationException, LoginException {
        this(PROVIDER_NAME, null);
    }

    /**
     * A provider for the cluster that the program describes, named after its unique identifier.
     *
     * @throws ProviderInitializationException if that is wrong, or no HSM answers
     */
    public CloudHsmProvider(CloudHsmProviderConfig config)
            throws IOException, ProviderInitializationException, LoginException {
        this(name(config.getCluster()), config);
    }

    private CloudHsmProvider(String name, CloudHsmProviderConfig config) throws ProviderInitializationException {
        super(name, "1.0", "Keys in a cluster of HSMs");
        try {
            hsm = Hsm.open(config);
        } catch (InternalException | LinkageError e) {
            // A failure to load the native half arrives as the cause of an error without a message.
            Throwable told = e instanceof ExceptionInInitializerError && e.getCause() != null ? e.getCause() : e;
            throw new ProviderInitializationException(told.getMessage(), e);
        }
        for (Provider.Service service : Services.of(this, hsm)) {
            putService(service);
        }
    }

    private static String name(CloudHsmCluster cluster) {
        String identifier = cluster.getClusterUniqueIdentifier();
        return identifier == null ? "CloudHSM-" + UUID.randomUUID() : identifier;
    }

    /**
     * Logs a crypto user in. The handler answers a {@link PasswordCallback} with {@code user:password}, or an
     * {@link AuthenticationStrategyCallback}. With a configured token or key, no handler is called.
     */
    @Override
    public void login(Subject subject, CallbackHandler given) throws LoginException {
        if (hsm.hasWorkloadCredential()) {
            hsm.login(null);
            return;
        }
        CallbackHandler asked = given == null ? handler : given;
        if (asked == null) {
            throw new LoginException("login needs a CallbackHandler that supplies user and password");
        }
        PasswordCallback pin = new PasswordCallback("user:password of the HSM: ", false);
        AuthenticationStrategyCallback strategy = new AuthenticationStrategyCallback();
        ask(asked, pin);
        char[] answer = pin.getPassword();
        pin.clearPassword();
        if (answer == null) {
            ask(asked, strategy);
        }
        hsm.login(credentials(answer, strategy.getAuthenticationStrategy()));
    }

    /** One question at a time: a handler may know only one, and refuse the other. */
    private static void ask(CallbackHandler handler, Callback question) throws LoginException {
        try {
            handler.handle(new Callback[] {question});
        } catch (UnsupportedCallbackException e) {
            if (question instanceof AuthenticationStrategyCallback) {
                throw failed(e);
            }
        } catch (IOException e) {
            throw failed(e);
        }
    }

    private static LoginException failed(Exception e) {
        LoginException told = new LoginException("the CallbackHandler did not supply user and password");
        told.initCause(e);
        return told;
    }

    private static Credentials credentials(char[] pin, AuthenticationStrategy strategy) throws LoginException {
        if (pin != null) {
            Credentials credentials = Credentials.of(pin);
            Arrays.fill(pin, '\0');
            return credentials;
        }
        if (strategy == null) {
            throw new LoginException("the CallbackHandler did not supply user and password");
        }
        Credentials credentials = Credentials.of(strategy.getUsername(), strategy.getPassword());
        Arrays.fill(strategy.getPassword(), '\0');
        return credentials;
    }

    @Override
    public void logout() throws LoginException {
        hsm.logout();
    }

    @Override
    public void setCallbackHandler(CallbackHandler handler) {
        this.handler = handler;
    }

    /** Ends the login and the connections. Keys of this provider are of no use afterwards. */
    @Override
    public void close() {
        hsm.close();
    }
}
