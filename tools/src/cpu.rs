//! Exits with a message, instead of SIGILL, on an x86-64 CPU that lacks an instruction set of this build.
//!
//! The check runs before `main`, because RocksDB's static initializers already use these instructions.
//! It is itself compiled for them, so it only compares integers: no allocation, formatting or copying.
//! `is_x86_feature_detected!` cannot do this, since it is constantly true for the features of the build.

#![expect(unsafe_code, reason = "runs before the Rust runtime, so it calls the C library directly")]

use std::arch::x86_64::__cpuid_count;
use std::ffi::{c_int, c_void};

const REMEDY: &str = "
  hint: in a virtual machine, select the CPU type `host`; otherwise rebuild on this machine with \
RUSTFLAGS='-C target-cpu=native'
";

/// The CPUID leaf and register that report a feature.
#[derive(Clone, Copy)]
enum Register {
    Leaf1Ecx,
    Leaf7Ebx,
    Extended1Ecx,
}

struct Feature {
    name: &'static str,
    required: bool,
    register: Register,
    mask: u32,
}

macro_rules! features {
    ($($name:tt: $register:ident[$bit:literal],)*) => {
        &[$(Feature {
            name: $name,
            required: cfg!(target_feature = $name),
            register: Register::$register,
            mask: 1 << $bit,
        }),*]
    };
}

/// Bits from the description of CPUID in Intel's Software Developer's Manual, volume 2A.
static FEATURES: &[Feature] = features! {
    "sse3": Leaf1Ecx[0],
    "ssse3": Leaf1Ecx[9],
    "sse4.1": Leaf1Ecx[19],
    "sse4.2": Leaf1Ecx[20],
    "popcnt": Leaf1Ecx[23],
    "cmpxchg16b": Leaf1Ecx[13],
    "pclmulqdq": Leaf1Ecx[1],
    "aes": Leaf1Ecx[25],
    "avx": Leaf1Ecx[28],
    "fma": Leaf1Ecx[12],
    "f16c": Leaf1Ecx[29],
    "movbe": Leaf1Ecx[22],
    "avx2": Leaf7Ebx[5],
    "bmi1": Leaf7Ebx[3],
    "bmi2": Leaf7Ebx[8],
    "adx": Leaf7Ebx[19],
    "avx512f": Leaf7Ebx[16],
    "lzcnt": Extended1Ecx[5],
};

/// glibc runs `.preinit_array` before the initializers of shared libraries too; musl ignores it.
#[used]
#[cfg_attr(target_env = "gnu", unsafe(link_section = ".preinit_array"))]
#[cfg_attr(not(target_env = "gnu"), unsafe(link_section = ".init_array.00001"))]
static BEFORE_MAIN: extern "C" fn() = check;

unsafe extern "C" {
    fn write(descriptor: c_int, bytes: *const c_void, count: usize) -> isize;
    safe fn _exit(status: c_int) -> !;
}

extern "C" fn check() {
    let mut is_supported = true;
    for feature in FEATURES {
        if feature.required && !is_present(feature) {
            if is_supported {
                print("error: this CPU lacks instruction sets that this build of jangbu needs:");
            }
            is_supported = false;
            print(" ");
            print(feature.name);
        }
    }
    if !is_supported {
        print(REMEDY);
        _exit(1);
    }
}

fn is_present(feature: &Feature) -> bool {
    let bits = match feature.register {
        Register::Leaf1Ecx => __cpuid_count(1, 0).ecx,
        // A leaf above the highest one returns the values of another leaf.
        Register::Leaf7Ebx if __cpuid_count(0, 0).eax < 7 => 0,
        Register::Leaf7Ebx => __cpuid_count(7, 0).ebx,
        Register::Extended1Ecx => __cpuid_count(0x8000_0001, 0).ecx,
    };
    bits & feature.mask != 0
}

fn print(text: &str) {
    // SAFETY: the pointer and the length are those of one live string, which `write` only reads.
    unsafe { write(2, text.as_ptr().cast(), text.len()) };
}

#[cfg(test)]
mod tests {
    use super::{FEATURES, is_present};

    #[test]
    fn every_feature_that_the_kernel_lists_is_detected() {
        let cpuinfo = std::fs::read_to_string("/proc/cpuinfo").unwrap();
        let flags: Vec<_> = cpuinfo.split_whitespace().collect();
        for feature in FEATURES {
            let flag = match feature.name {
                "sse3" => "pni".to_owned(),
                "cmpxchg16b" => "cx16".to_owned(),
                "lzcnt" => "abm".to_owned(),
                name => name.replace('.', "_"),
            };
            let is_listed = flags.contains(&flag.as_str());
            assert!(is_listed || !feature.required, "{flag} is not a flag of the kernel");
            assert!(is_present(feature) || !is_listed, "{flag}");
        }
    }
}
