package strongroom.jce;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.amazonaws.cloudhsm.jce.jni.AuthenticationStrategy;
import com.amazonaws.cloudhsm.jce.jni.UserType;
import com.amazonaws.cloudhsm.jce.jni.exception.AccountAlreadyLoggedInException;
import com.amazonaws.cloudhsm.jce.jni.exception.AuthenticationException;
import com.amazonaws.cloudhsm.jce.jni.exception.FailedLoginException;
import com.amazonaws.cloudhsm.jce.provider.CloudHsmProvider;
import com.amazonaws.cloudhsm.jce.provider.authentication.AuthenticationStrategyCallback;
import java.security.Provider;
import javax.crypto.KeyGenerator;
import javax.security.auth.callback.Callback;
import javax.security.auth.callback.CallbackHandler;
import javax.security.auth.callback.PasswordCallback;
import javax.security.auth.callback.UnsupportedCallbackException;
import org.junit.jupiter.api.Test;

/** The ways to log in. Other tests leave it to the environment. */
class LoginTest {
    private static final String[] PIN = System.getenv("CLOUDHSM_PIN").split(":", 2);

    private static void makesKeys(Provider provider) throws Exception {
        assertNotNull(KeyGenerator.getInstance("AES", provider).generateKey());
    }

    private static CallbackHandler pin(String pin) {
        return callbacks -> {
            for (Callback callback : callbacks) {
                if (!(callback instanceof PasswordCallback password)) {
                    throw new UnsupportedCallbackException(callback);
                }
                password.setPassword(pin.toCharArray());
            }
        };
    }

    @Test
    void aHandlerTellsUserAndPassword() throws Exception {
        try (CloudHsmProvider provider = new CloudHsmProvider()) {
            provider.login(null, pin(PIN[0] + ":" + PIN[1]));
            makesKeys(provider);
            assertThrows(AccountAlreadyLoggedInException.class, () -> provider.login(null, pin("a:b")));
            provider.logout();
            assertThrows(FailedLoginException.class, () -> provider.login(null, pin(PIN[0] + ":wrong-password")));
        }
    }

    @Test
    void aHandlerTellsAStrategy() throws Exception {
        try (CloudHsmProvider provider = new CloudHsmProvider()) {
            provider.login(null, callbacks -> {
                if (callbacks[0] instanceof AuthenticationStrategyCallback asked) {
                    asked.setAuthenticationStrategy(AuthenticationStrategy.createUsernamePasswordStrategy(
                            UserType.CRYPTO_USER, PIN[0], PIN[1].toCharArray()));
                }
            });
            makesKeys(provider);
        }
    }

    @Test
    void systemPropertiesTellUserAndPassword() throws Exception {
        System.setProperty("HSM_USER", PIN[0]);
        System.setProperty("HSM_PASSWORD", PIN[1]);
        try (CloudHsmProvider provider = new CloudHsmProvider()) {
            makesKeys(provider);
            assertEquals("CloudHSM", provider.getName());
        } finally {
            System.clearProperty("HSM_USER");
            System.clearProperty("HSM_PASSWORD");
        }
    }

    @Test
    void wrongImplicitPasswordDoesNotLockTheUser() throws Exception {
        System.setProperty("HSM_USER", PIN[0]);
        System.setProperty("HSM_PASSWORD", "wrong-password");
        try (CloudHsmProvider provider = new CloudHsmProvider()) {
            for (int request = 0; request < 10; request++) {
                assertThrows(AuthenticationException.class, () -> makesKeys(provider));
            }
            System.setProperty("HSM_PASSWORD", PIN[1]);
            makesKeys(provider);
        } finally {
            System.clearProperty("HSM_USER");
            System.clearProperty("HSM_PASSWORD");
        }
    }
}
