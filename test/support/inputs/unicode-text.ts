import fc from 'fast-check'

const codePoint = fc.oneof(fc.integer({ min: 0, max: 0xd7ff }), fc.integer({ min: 0xe000, max: 0x10ffff }))

/** Any well-formed string. fast-check's `unit: 'binary'` has the same range, but takes over a second to set up. */
export const unicodeText = fc.array(codePoint).map((codePoints) => String.fromCodePoint(...codePoints))
