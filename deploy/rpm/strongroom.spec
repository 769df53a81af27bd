# `cargo xtask dist --all` fills this in, and defines `tree`: the built files, laid out as /usr.
# The scripts do what those in ../debian do.
Name: strongroom
Version: @VERSION@
Release: 1
Summary: CloudHSM you own: HSMs in software, and their clients
License: Apache-2.0
AutoReqProv: no
Requires: glibc >= @GLIBC@, libgcc
Requires(pre): shadow-utils
Recommends: openssl
Suggests: opensc

%description
HSM processes hold keys that programs use and nobody reads. PKCS#11,
cloudhsm-cli and AWS's CloudHSM API work with them as with AWS CloudHSM.

This is software. It is not FIPS-validated.

%install
cp -a "%{tree}" "%{buildroot}/usr"
cd "%{buildroot}"
mv usr/share/zsh/vendor-completions usr/share/zsh/site-functions
# The package owns its files and the folders that have its name, but none of the system's folders.
{
    find usr ! -type d -printf '/%%p\n'
    find usr -type d -path '*strongroom*' -printf '%%%%dir /%%p\n'
} > "%{_builddir}/files"

%files -f %{_builddir}/files

%pre
# The services' user. No service is started: the operator decides where an HSM's keys go.
getent passwd strongroom >/dev/null ||
    useradd --system --user-group --no-create-home --home-dir /var/lib/strongroom --shell /sbin/nologin strongroom

%post
if [ -d /run/systemd/system ]; then
    systemctl daemon-reload
    # After an upgrade, restart with the new program. Not a server: `strongroom upgrade` restarts those one by one.
    for unit in strongroom-control strongroom-host strongroom-kmip strongroom-kms strongroom; do
        systemctl try-restart $unit.service
    done
    if [ -f /var/lib/strongroom-server/claim.json ] && ! systemctl --quiet is-enabled strongroom-server.service; then
        echo "strongroom: this machine has a cluster's server, but its service is disabled. To start it, run: strongroom server setup"
    fi
fi

%preun
# The argument counts the versions that stay installed.
if [ "$1" = 0 ] && [ -d /run/systemd/system ]; then
    # The control plane and the agent leave their HSMs running when they stop, so end those too.
    systemctl kill strongroom-control.service strongroom-host.service 2>/dev/null || true
    for unit in strongroom-control strongroom-host strongroom-kmip strongroom-kms strongroom-server strongroom; do
        systemctl --quiet disable --now $unit.service
    done
fi

%postun
if [ -d /run/systemd/system ]; then
    systemctl daemon-reload
fi
