/// Slices up to this long are copied by plain loads and stores.
const SHORT: usize = 63;

/// Appends like `extend_from_slice`, but is faster for short slices. JSON is written a few bytes at a time, and at that
/// size `memory.copy` dominates the cost, because engines implement it as a call out of the guest.
#[inline]
pub(crate) fn append(out: &mut Vec<u8>, bytes: &[u8]) {
    if bytes.len() > SHORT {
        out.extend_from_slice(bytes);
        return;
    }
    out.reserve(bytes.len());
    let len = out.len();
    // SAFETY: The capacity is reserved. The copies below correspond to the set bits of the length, so together they
    // cover exactly `bytes` and stay within both buffers.
    unsafe {
        let mut to = out.as_mut_ptr().add(len);
        let mut from = bytes.as_ptr();
        // Use branches rather than a loop, which the compiler would turn back into `memory.copy`.
        macro_rules! piece {
            ($bytes:literal: $($type:ident at $at:literal),+) => {
                if bytes.len() & $bytes != 0 {
                    $(to.add($at).cast::<$type>().write_unaligned(from.add($at).cast::<$type>().read_unaligned());)+
                    to = to.add($bytes);
                    from = from.add($bytes);
                }
            };
        }
        piece!(32: u64 at 0, u64 at 8, u64 at 16, u64 at 24);
        piece!(16: u64 at 0, u64 at 8);
        piece!(8: u64 at 0);
        piece!(4: u32 at 0);
        piece!(2: u16 at 0);
        piece!(1: u8 at 0);
        let _ = (to, from);
        out.set_len(len + bytes.len());
    }
}

#[cfg(test)]
mod tests {
    use super::append;

    #[test]
    fn matches_extend_from_slice() {
        let bytes: Vec<u8> = (0..200).collect();
        let (mut ours, mut theirs) = (Vec::new(), Vec::new());
        for len in 0..bytes.len() {
            append(&mut ours, &bytes[bytes.len() - len..]);
            theirs.extend_from_slice(&bytes[bytes.len() - len..]);
            assert_eq!(ours, theirs, "{len} bytes");
        }
    }
}
