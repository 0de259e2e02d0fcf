const PROGRAMS_BY_MAGIC = { '1f8b': 'gzip', '28b52ffd': 'zstd', fd377a585a00: 'xz', '425a68': 'bzip2' }

/** The program whose `-dc` decompresses data that begins with `head`. */
export function detectCompression(head: Buffer): string | undefined {
  const magic = head.toString('hex', 0, 6)
  return Object.entries(PROGRAMS_BY_MAGIC).find(([prefix]) => magic.startsWith(prefix))?.[1]
}
