/** Distinguishes Compose files from manifests. Runs in browsers too. */

/** Checks only the top-level keys, so that Compose reports the syntax errors of its files. */
export function isComposeFile(text: string): boolean {
  const content = text.replace(/^\uFEFF/, '')
  if (content.trimStart().startsWith('{')) return isComposeJson(content)
  const hasKey = (pattern: RegExp): boolean => content.split('\n').some((line) => pattern.test(line))
  return hasKey(/^["']?(?:services|include)["']? ?:/) && !hasKey(/^["']?(?:apiVersion|kind)["']? ?:/)
}

function isComposeJson(text: string): boolean {
  try {
    const keys = Object.keys(JSON.parse(text))
    return keys.includes('services') && !keys.includes('kind')
  } catch {
    return false
  }
}
