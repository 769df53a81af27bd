# Sections of docs/manual/start/install.md: The FIPS build
means '$PWD/target' $ROOT/target
built=$ROOT/target/fips/release
# How many of ML-KEM, ML-DSA and AES-CCM the HSM lists. pkcs11-tool has no names for them.
listed() { pkcs11-tool --module $STRONGROOM_PKCS11 -M | grep -cE 'mechtype-0x(17|1D|1088),'; }
pair() { key generate-asymmetric-pair "${@:2}" --public-label $1-public --private-label $1 --private-attributes sign=true; }
# The OpenSSL provider signs, and Debian's OpenSSL verifies.
signs() {
    key generate-file --encoding reference-pem --filter attr.label=$1 --path $1.key
    key generate-file --encoding pem --filter attr.label=$1-public --path $1.pub
    openssl dgst -provider-path $built -provider default -provider cloudhsm -sha256 -sign $1.key -out $1.sig file
    openssl dgst -sha256 -verify $1.pub -signature $1.sig file
}
ml_dsa() { cloudhsm-cli crypto sign ml-dsa --key-filter attr.label=lattice --hash-function shake256 --data-path file; }
pair old ec --curve secp384r1
pair lattice ml-dsa --mldsa-algorithm ML-DSA-44
test $(listed) = 3
strongroom down
@ cargo xtask
skip "fips.rs has run it"
for file in strongroom libstrongroom_{pkcs11,jce}.so cloudhsm.so; do
    test "$(nm $built/$file | grep -oE 'aws_lc_(fips_)?[0-9]+_[0-9]+_[0-9]+' | sort -u)" = aws_lc_fips_0_13_11
done
# The module tests itself before `main`: here with a changed constant of SHA-256.
LC_ALL=C sed 's/\x98\x2f\x8a\x42\x91\x44\x37\x71/\x99\x2f\x8a\x42\x91\x44\x37\x71/g' $built/strongroom > changed
chmod +x changed
fails 'KAT failed' ./changed --version
@ strongroom status
run | grep -Fx "$(block text 'cluster mode')"
(
    eval "$(strongroom env --dir fips-region)"
    strongroom status --json | jq -e '[.hsms[]."module-fips-mode"] == [true, true, true]'
    for bits in 2048 2304; do pair rsa$bits rsa --modulus-size-bits $bits --public-exponent 65537; signs rsa$bits; done
    java -cp $built/strongroom-jce.jar $ROOT/clients/java/examples/FirstSignature.java | grep 'verified outside'
    aws kms generate-data-key --key-spec AES_256 --key-id $(aws kms create-key | jq -r .KeyMetadata.KeyId)
    strongroom down
)
@ upgrade
# The ordinary build's HSM seals the cluster's secrets to two HSMs of this build.
$ROOT/target/release/strongroom up
strongroom up --hsms 3
strongroom status | grep "not in FIPS mode ($(hsm 0))"
run
strongroom status | grep -x '  cluster mode NON_FIPS; module AWS-LC FIPS 3.1.0, in FIPS mode'
signs old
test $(listed) = 0
key list --verbose --max-items 100 > keys || cat keys
grep lattice keys
fails error_code ml_dsa
strongroom backup create
strongroom backup drill
$ROOT/target/release/strongroom upgrade
PATH=$ROOT/target/release:$PATH ml_dsa
