/** Sanitizes and truncates untrusted text for display. */

const MAX_LENGTH = 300

/** Collapses the text to one line and removes escape sequences. */
export function sanitizeLine(text: string, most = MAX_LENGTH): string {
  const shown = text
    .slice(0, 4 * most)
    // biome-ignore lint/suspicious/noControlCharactersInRegex: matches escape sequences
    .replace(/\u001b\[[0-9;]*[A-Za-z]/g, '')
    .replace(/\s+/g, ' ')
    // biome-ignore lint/suspicious/noControlCharactersInRegex: matches control characters
    .replace(/[\u0000-\u001f\u007f-\u009f\u200e\u200f\u202a-\u202e\u2066-\u2069]/g, '?')
    .trim()
  return shown.length > most ? `${shown.slice(0, most)}…` : shown
}
