/** Replaces control characters in untrusted text, so that it cannot manipulate the terminal. */
export function printable(text: string): string {
  // biome-ignore lint/suspicious/noControlCharactersInRegex: matching them is the purpose
  return text.replace(/\u001b\[[0-9;]*m/g, '').replace(/[\u0000-\u0008\u000a-\u001f\u007f-\u009f]/g, '?')
}
