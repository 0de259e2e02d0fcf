/** CRC-64 with the ISO polynomial, as in Go's hash/crc64. Docker records it for each file of a layer. */
import type { Checksum } from './layer.ts'

/** The upper half. The lower halves of the polynomial and of all table entries are zero. */
const POLYNOMIAL = 0xd8000000

const TABLE = Int32Array.from({ length: 256 }, (_, byte) => {
  let high = 0
  for (let bit = 0; bit < 8; bit++) high = (high >>> 1) ^ ((byte >>> bit) & 1 ? POLYNOMIAL : 0)
  return high
})

export function createCrc64(): Checksum {
  const state = { high: -1, low: -1 }
  return {
    update: (chunk) => {
      let { high, low } = state
      for (let offset = 0; offset < chunk.length; offset++) {
        const entry = TABLE[(low ^ (chunk[offset] ?? 0)) & 0xff] ?? 0
        low = (low >>> 8) | (high << 24)
        high = (high >>> 8) ^ entry
      }
      Object.assign(state, { high, low })
    },
    digest: () => {
      const bytes = Buffer.alloc(8)
      bytes.writeInt32BE(~state.high, 0)
      bytes.writeInt32BE(~state.low, 4)
      return bytes
    },
  }
}
