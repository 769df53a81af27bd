//! The named curves of personality `softhsm2` for which aws-lc needs the parameters (ANSI X9.62, SEC 2, RFC 5639).
//!
//! Each has a prime field of at least 160 bits, an order of the same size, and the cofactor 1. The numbers are those of
//! `openssl ecparam -name NAME -param_enc explicit -text`.

use std::ffi::CStr;

/// One of these curves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct CustomCurve(u8);

impl CustomCurve {
    /// The curve of an object identifier in DER.
    pub(crate) fn from_identifier(der: &[u8]) -> Option<Self> {
        CURVES.iter().position(|curve| curve.identifier == der).map(|at| Self(at as u8))
    }

    pub(crate) fn definition(self) -> &'static CurveDefinition {
        &CURVES[usize::from(self.0)]
    }
}

pub(crate) struct CurveDefinition {
    pub(crate) name: &'static str,
    pub(crate) bits: u32,
    pub(crate) identifier: &'static [u8],
    /// In hex: p, a, b, the generator's x and y, and its order.
    pub(crate) numbers: [&'static CStr; 6],
}

#[rustfmt::skip] // one number a line
static CURVES: &[CurveDefinition] = &[
    CurveDefinition { name: "prime192v1", bits: 192, identifier: b"\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x01", numbers: [
        c"fffffffffffffffffffffffffffffffeffffffffffffffff",
        c"fffffffffffffffffffffffffffffffefffffffffffffffc",
        c"64210519e59c80e70fa7e9ab72243049feb8deecc146b9b1",
        c"188da80eb03090f67cbf20eb43a18800f4ff0afd82ff1012",
        c"7192b95ffc8da78631011ed6b24cdd573f977a11e794811",
        c"ffffffffffffffffffffffff99def836146bc9b1b4d22831",
    ] },
    CurveDefinition { name: "prime192v2", bits: 192, identifier: b"\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x02", numbers: [
        c"fffffffffffffffffffffffffffffffeffffffffffffffff",
        c"fffffffffffffffffffffffffffffffefffffffffffffffc",
        c"cc22d6dfb95c6b25e49c0d6364a4e5980c393aa21668d953",
        c"eea2bae7e1497842f2de7769cfe9c989c072ad696f48034a",
        c"6574d11d69b6ec7a672bb82a083df2f2b0847de970b2de15",
        c"fffffffffffffffffffffffe5fb1a724dc80418648d8dd31",
    ] },
    CurveDefinition { name: "prime192v3", bits: 192, identifier: b"\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x03", numbers: [
        c"fffffffffffffffffffffffffffffffeffffffffffffffff",
        c"fffffffffffffffffffffffffffffffefffffffffffffffc",
        c"22123dc2395a05caa7423daeccc94760a7d462256bd56916",
        c"7d29778100c65a1da1783716588dce2b8b4aee8e228f1896",
        c"38a90f22637337334b49dcb66a6dc8f9978aca7648a943b0",
        c"ffffffffffffffffffffffff7a62d031c83f4294f640ec13",
    ] },
    CurveDefinition { name: "prime239v1", bits: 239, identifier: b"\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x04", numbers: [
        c"7fffffffffffffffffffffff7fffffffffff8000000000007fffffffffff",
        c"7fffffffffffffffffffffff7fffffffffff8000000000007ffffffffffc",
        c"6b016c3bdcf18941d0d654921475ca71a9db2fb27d1d37796185c2942c0a",
        c"ffa963cdca8816ccc33b8642bedf905c3d358573d3f27fbbd3b3cb9aaaf",
        c"7debe8e4e90a5dae6e4054ca530ba04654b36818ce226b39fccb7b02f1ae",
        c"7fffffffffffffffffffffff7fffff9e5e9a9f5d9071fbd1522688909d0b",
    ] },
    CurveDefinition { name: "prime239v2", bits: 239, identifier: b"\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x05", numbers: [
        c"7fffffffffffffffffffffff7fffffffffff8000000000007fffffffffff",
        c"7fffffffffffffffffffffff7fffffffffff8000000000007ffffffffffc",
        c"617fab6832576cbbfed50d99f0249c3fee58b94ba0038c7ae84c8c832f2c",
        c"38af09d98727705120c921bb5e9e26296a3cdcf2f35757a0eafd87b830e7",
        c"5b0125e4dbea0ec7206da0fc01d9b081329fb555de6ef460237dff8be4ba",
        c"7fffffffffffffffffffffff800000cfa7e8594377d414c03821bc582063",
    ] },
    CurveDefinition { name: "prime239v3", bits: 239, identifier: b"\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x06", numbers: [
        c"7fffffffffffffffffffffff7fffffffffff8000000000007fffffffffff",
        c"7fffffffffffffffffffffff7fffffffffff8000000000007ffffffffffc",
        c"255705fa2a306654b1f4cb03d6a750a30c250102d4988717d9ba15ab6d3e",
        c"6768ae8e18bb92cfcf005c949aa2c6d94853d0e660bbf854b1c9505fe95a",
        c"1607e6898f390c06bc1d552bad226f3b6fcfe48b6e818499af18e3ed6cf3",
        c"7fffffffffffffffffffffff7fffff975deb41b3a6057c3c432146526551",
    ] },
    CurveDefinition { name: "secp192k1", bits: 192, identifier: b"\x06\x05\x2b\x81\x04\x00\x1f", numbers: [
        c"fffffffffffffffffffffffffffffffffffffffeffffee37",
        c"0",
        c"3",
        c"db4ff10ec057e9ae26b07d0280b7f4341da5d1b1eae06c7d",
        c"9b2f2f6d9c5628a7844163d015be86344082aa88d95e2f9d",
        c"fffffffffffffffffffffffe26f2fc170f69466a74defd8d",
    ] },
    CurveDefinition { name: "brainpoolP160r1", bits: 160, identifier: b"\x06\x09\x2b\x24\x03\x03\x02\x08\x01\x01\x01", numbers: [
        c"e95e4a5f737059dc60dfc7ad95b3d8139515620f",
        c"340e7be2a280eb74e2be61bada745d97e8f7c300",
        c"1e589a8595423412134faa2dbdec95c8d8675e58",
        c"bed5af16ea3f6a4f62938c4631eb5af7bdbcdbc3",
        c"1667cb477a1a8ec338f94741669c976316da6321",
        c"e95e4a5f737059dc60df5991d45029409e60fc09",
    ] },
    CurveDefinition { name: "brainpoolP192r1", bits: 192, identifier: b"\x06\x09\x2b\x24\x03\x03\x02\x08\x01\x01\x03", numbers: [
        c"c302f41d932a36cda7a3463093d18db78fce476de1a86297",
        c"6a91174076b1e0e19c39c031fe8685c1cae040e5c69a28ef",
        c"469a28ef7c28cca3dc721d044f4496bcca7ef4146fbf25c9",
        c"c0a0647eaab6a48753b033c56cb0f0900a2f5c4853375fd6",
        c"14b690866abd5bb88b5f4828c1490002e6773fa2fa299b8f",
        c"c302f41d932a36cda7a3462f9e9e916b5be8f1029ac4acc1",
    ] },
    CurveDefinition { name: "brainpoolP160t1", bits: 160, identifier: b"\x06\x09\x2b\x24\x03\x03\x02\x08\x01\x01\x02", numbers: [
        c"e95e4a5f737059dc60dfc7ad95b3d8139515620f",
        c"e95e4a5f737059dc60dfc7ad95b3d8139515620c",
        c"7a556b6dae535b7b51ed2c4d7daa7a0b5c55f380",
        c"b199b13b9b34efc1397e64baeb05acc265ff2378",
        c"add6718b7c7c1961f0991b842443772152c9e0ad",
        c"e95e4a5f737059dc60df5991d45029409e60fc09",
    ] },
    CurveDefinition { name: "brainpoolP192t1", bits: 192, identifier: b"\x06\x09\x2b\x24\x03\x03\x02\x08\x01\x01\x04", numbers: [
        c"c302f41d932a36cda7a3463093d18db78fce476de1a86297",
        c"c302f41d932a36cda7a3463093d18db78fce476de1a86294",
        c"13d56ffaec78681e68f9deb43b35bec2fb68542e27897b79",
        c"3ae9e58c82f63c30282e1fe7bbf43fa72c446af6f4618129",
        c"97e2c5667c2223a902ab5ca449d0084b7e5b3de7ccc01c9",
        c"c302f41d932a36cda7a3462f9e9e916b5be8f1029ac4acc1",
    ] },
    CurveDefinition { name: "brainpoolP224t1", bits: 224, identifier: b"\x06\x09\x2b\x24\x03\x03\x02\x08\x01\x01\x06", numbers: [
        c"d7c134aa264366862a18302575d1d787b09f075797da89f57ec8c0ff",
        c"d7c134aa264366862a18302575d1d787b09f075797da89f57ec8c0fc",
        c"4b337d934104cd7bef271bf60ced1ed20da14c08b3bb64f18a60888d",
        c"6ab1e344ce25ff3896424e7ffe14762ecb49f8928ac0c76029b4d580",
        c"374e9f5143e568cd23f3f4d7c0d4b1e41c8cc0d1c6abd5f1a46db4c",
        c"d7c134aa264366862a18302575d0fb98d116bc4b6ddebca3a5a7939f",
    ] },
    CurveDefinition { name: "brainpoolP256t1", bits: 256, identifier: b"\x06\x09\x2b\x24\x03\x03\x02\x08\x01\x01\x08", numbers: [
        c"a9fb57dba1eea9bc3e660a909d838d726e3bf623d52620282013481d1f6e5377",
        c"a9fb57dba1eea9bc3e660a909d838d726e3bf623d52620282013481d1f6e5374",
        c"662c61c430d84ea4fe66a7733d0b76b7bf93ebc4af2f49256ae58101fee92b04",
        c"a3e8eb3cc1cfe7b7732213b23a656149afa142c47aafbc2b79a191562e1305f4",
        c"2d996c823439c56d7f7b22e14644417e69bcb6de39d027001dabe8f35b25c9be",
        c"a9fb57dba1eea9bc3e660a909d838d718c397aa3b561a6f7901e0e82974856a7",
    ] },
    CurveDefinition { name: "brainpoolP320t1", bits: 320, identifier: b"\x06\x09\x2b\x24\x03\x03\x02\x08\x01\x01\x0a", numbers: [
        c"d35e472036bc4fb7e13c785ed201e065f98fcfa6f6f40def4f92b9ec7893ec28fcd412b1f1b32e27",
        c"d35e472036bc4fb7e13c785ed201e065f98fcfa6f6f40def4f92b9ec7893ec28fcd412b1f1b32e24",
        c"a7f561e038eb1ed560b3d147db782013064c19f27ed27c6780aaf77fb8a547ceb5b4fef422340353",
        c"925be9fb01afc6fb4d3e7d4990010f813408ab106c4f09cb7ee07868cc136fff3357f624a21bed52",
        c"63ba3a7a27483ebf6671dbef7abb30ebee084e58a0b077ad42a5a0989d1ee71b1b9bc0455fb0d2c3",
        c"d35e472036bc4fb7e13c785ed201e065f98fcfa5b68f12a32d482ec7ee8658e98691555b44c59311",
    ] },
    CurveDefinition { name: "brainpoolP384t1", bits: 384, identifier: b"\x06\x09\x2b\x24\x03\x03\x02\x08\x01\x01\x0c", numbers: [
        c"8cb91e82a3386d280f5d6f7e50e641df152f7109ed5456b412b1da197fb71123acd3a729901d1a71874700133107ec53",
        c"8cb91e82a3386d280f5d6f7e50e641df152f7109ed5456b412b1da197fb71123acd3a729901d1a71874700133107ec50",
        c"7f519eada7bda81bd826dba647910f8c4b9346ed8ccdc64e4b1abd11756dce1d2074aa263b88805ced70355a33b471ee",
        c"18de98b02db9a306f2afcd7235f72a819b80ab12ebd653172476fecd462aabffc4ff191b946a5f54d8d0aa2f418808cc",
        c"25ab056962d30651a114afd2755ad336747f93475b7a1fca3b88f2b6a208ccfe469408584dc2b2912675bf5b9e582928",
        c"8cb91e82a3386d280f5d6f7e50e641df152f7109ed5456b31f166e6cac0425a7cf3ab6af6b7fc3103b883202e9046565",
    ] },
    CurveDefinition { name: "brainpoolP512t1", bits: 512, identifier: b"\x06\x09\x2b\x24\x03\x03\x02\x08\x01\x01\x0e", numbers: [
        c"aadd9db8dbe9c48b3fd4e6ae33c9fc07cb308db3b3c9d20ed6639cca703308717d4d9b009bc66842aecda12ae6a380e62881ff2f2d82c68528aa6056583a48f3",
        c"aadd9db8dbe9c48b3fd4e6ae33c9fc07cb308db3b3c9d20ed6639cca703308717d4d9b009bc66842aecda12ae6a380e62881ff2f2d82c68528aa6056583a48f0",
        c"7cbbbcf9441cfab76e1890e46884eae321f70c0bcb4981527897504bec3e36a62bcdfa2304976540f6450085f2dae145c22553b465763689180ea2571867423e",
        c"640ece5c12788717b9c1ba06cbc2a6feba85842458c56dde9db1758d39c0313d82ba51735cdb3ea499aa77a7d6943a64f7a3f25fe26f06b51baa2696fa9035da",
        c"5b534bd595f5af0fa2c892376c84ace1bb4e3019b71634c01131159cae03cee9d9932184beef216bd71df2dadf86a627306ecff96dbb8bace198b61e00f8b332",
        c"aadd9db8dbe9c48b3fd4e6ae33c9fc07cb308db3b3c9d20ed6639cca70330870553e5c414ca92619418661197fac10471db1d381085ddaddb58796829ca90069",
    ] },
];
