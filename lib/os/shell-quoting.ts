/** Quoting for a POSIX shell. */

/** Quotes each word, so that the shell passes it on unchanged. */
export function shellCommand(words: readonly string[]): string {
  return words.map((word) => `'${word.replaceAll("'", "'\\''")}'`).join(' ')
}

/** Quotes a word only if necessary, for a command that the user copies. */
export function shellWord(word: string): string {
  return /^[\w@:./-]+$/.test(word) ? word : shellCommand([word])
}
