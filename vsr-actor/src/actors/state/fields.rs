//! Reads the fields of a bincode value one by one, where serde's generality costs too much.

/// The bytes that are left. Each method returns `None` if they are too few or invalid.
pub(in crate::actors) struct Fields<'a>(pub(in crate::actors) &'a [u8]);

impl<'a> Fields<'a> {
    #[inline(always)]
    pub(in crate::actors) fn byte(&mut self) -> Option<u8> {
        self.0.split_off_first().copied()
    }

    #[inline(always)]
    pub(in crate::actors) fn number(&mut self) -> Option<u64> {
        match self.byte()? {
            number @ ..=250 => Some(number.into()),
            251 => self.array().map(u16::from_le_bytes).map(u64::from),
            252 => self.array().map(u32::from_le_bytes).map(u64::from),
            253 => self.array().map(u64::from_le_bytes),
            _ => None,
        }
    }

    #[inline]
    pub(in crate::actors) fn small_number(&mut self) -> Option<u32> {
        self.number()?.try_into().ok()
    }

    #[inline(always)]
    pub(in crate::actors) fn bytes(&mut self) -> Option<&'a [u8]> {
        let length = self.number()?.try_into().ok()?;
        self.0.split_off(..length)
    }

    #[inline]
    pub(in crate::actors) fn text(&mut self) -> Option<&'a str> {
        str::from_utf8(self.bytes()?).ok()
    }

    /// Like [`text`](Self::text). A comparison is cheaper than the check for UTF-8.
    #[inline]
    pub(in crate::actors) fn text_like(&mut self, likely: &'a str) -> Option<&'a str> {
        let bytes = self.bytes()?;
        if bytes == likely.as_bytes() { Some(likely) } else { str::from_utf8(bytes).ok() }
    }

    #[inline]
    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.0.split_off(..N)?.try_into().ok()
    }
}
