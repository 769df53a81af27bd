// What scripts add to the console: live updates, copy buttons and file pickers. Every page works without them.

/** A live page is out of date after this long without a message. The server sends two a second. */
const SILENCE_MS = 3000;
const RELOAD_MS = 1000;
const COPIED_MS = 1500;
const CERTIFICATE_BYTES_MAX = 100_000;

const liveButton = document.querySelector("#live");
let updates;
let timer;
let isPaused = false;

// Live updates

/** Starts or stops the updates. A hidden tab stops too: a browser has only six connections to a server. */
function follow() {
  stop();
  if (isPaused || document.hidden) {
    showState("Paused");
    return;
  }
  expectUpdate();
  updates = new EventSource(location.href);
  updates.addEventListener("message", (event) => {
    showState("Live");
    expectUpdate();
    const { html, isLast } = JSON.parse(event.data);
    if (html !== null) {
      mergeChildren(document.querySelector("#page"), new DOMParser().parseFromString(html, "text/html").body);
    }
    if (isLast) {
      stop();
      liveButton.remove();
      document.removeEventListener("visibilitychange", follow);
    }
  });
  updates.addEventListener("error", () => {
    // The browser reconnects by itself unless the server refuses. Then a fresh page says why.
    if (updates.readyState === EventSource.CLOSED) {
      stop();
      timer = setTimeout(() => location.replace(location.pathname + location.search), RELOAD_MS);
    }
  });
}

function stop() {
  updates?.close();
  clearTimeout(timer);
}

function expectUpdate() {
  clearTimeout(timer);
  timer = setTimeout(() => showState("Offline"), SILENCE_MS);
}

function showState(state) {
  if (document.body.dataset.state === state) return;
  document.body.dataset.state = state;
  liveButton.textContent = state;
  document.querySelector("#offline").hidden = state !== "Offline";
}

/** Makes the children of `shown` equal to those of `fresh`. Nodes stay in place, and keep their focus and input. */
function mergeChildren(shown, fresh) {
  const unmatched = [...shown.childNodes];
  for (const wanted of Array.from(fresh.childNodes)) {
    const at = unmatched.findIndex((node) => node.nodeName === wanted.nodeName && node.id === wanted.id);
    if (at < 0) {
      shown.insertBefore(wanted, unmatched[0] ?? null);
    } else {
      for (const gone of unmatched.splice(0, at)) gone.remove();
      merge(unmatched.shift(), wanted);
    }
  }
  for (const gone of unmatched) gone.remove();
}

function merge(shown, fresh) {
  if (shown.isEqualNode(fresh)) return;
  if (shown.nodeType === Node.TEXT_NODE) {
    shown.data = fresh.data;
    return;
  }
  // The viewer decides what is unfolded, and a copy button shows its own result.
  if (shown.matches("[data-copy]") && fresh.matches("[data-copy]")) return;
  for (const name of shown.getAttributeNames()) {
    if (!fresh.hasAttribute(name) && name !== "open") shown.removeAttribute(name);
  }
  for (const { name, value } of fresh.attributes) {
    if (shown.getAttribute(name) !== value) shown.setAttribute(name, value);
  }
  mergeChildren(shown, fresh);
}

// Commands

async function copy(button) {
  const commands = button.previousElementSibling;
  try {
    await navigator.clipboard.writeText(commands.textContent);
    button.textContent = "Copied";
  } catch {
    // Browsers offer the clipboard only on loopback or TLS.
    getSelection().selectAllChildren(commands);
    button.textContent = "Selected";
  }
  setTimeout(() => (button.textContent = "Copy"), COPIED_MS);
}

// Certificates

function readCertificate(picker) {
  const [file] = picker.files;
  if (!file) return;
  const field = picker.form.elements[picker.dataset.fills];
  // Unlike `file.text()`, a FileReader understands the UTF-16 that Windows writes.
  const reader = new FileReader();
  reader.addEventListener("load", () => {
    field.value = reader.result;
    checkCertificate(field);
    field.reportValidity();
  });
  reader.readAsText(file.slice(0, CERTIFICATE_BYTES_MAX));
}

/** Keeps the browser from sending anything but certificates. */
function checkCertificate(field) {
  if (field.value.includes("PRIVATE KEY")) {
    field.value = "";
    field.setCustomValidity("That is a private key, and it was not sent. Choose the .crt file.");
  } else if (field.value.includes("BEGIN CERTIFICATE-")) {
    field.setCustomValidity("");
  } else {
    field.setCustomValidity("This is not a PEM certificate. `openssl x509 -in FILE` prints one.");
  }
}

// Updates add elements, so the document listens for all of them.
document.addEventListener("click", ({ target }) => {
  if (target.matches("[data-copy]")) copy(target);
});
document.addEventListener("input", ({ target }) => {
  if (target.matches("[data-fills]")) readCertificate(target);
  if (target.matches("[data-certificate]")) checkCertificate(target);
});

if (liveButton) {
  liveButton.addEventListener("click", () => {
    isPaused = !isPaused;
    follow();
  });
  // A form may delete what this page shows. The reload after that must not overtake the form's answer.
  document.addEventListener("submit", stop);
  document.addEventListener("visibilitychange", follow);
  follow();
}
