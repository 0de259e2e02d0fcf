/** The API warnings that no dialog or editor has shown. */
import { signal } from '@preact/signals'

export const unreadWarnings = signal<readonly string[]>([])

/** By method and path. The view that sends a dry run shows its warnings, so the write need not repeat them. */
const previewed = new Map<string, readonly string[]>()
/** Views repeat their reads, which must not bring back a dismissed warning. */
const seenOnReads = new Set<string>()

export function recordWarnings(method: string, url: string, warnings: readonly string[]): void {
  const [path, query] = url.split('?')
  const request = `${method} ${path}`
  if (new URLSearchParams(query).has('dryRun')) {
    previewed.set(request, [...(previewed.get(request) ?? []), ...warnings])
    return
  }
  const shown = new Set([...unreadWarnings.value, ...seenOnReads, ...(previewed.get(request) ?? [])])
  previewed.delete(request)
  if (method === 'GET') for (const warning of warnings) seenOnReads.add(warning)
  const added = warnings.filter((warning) => !shown.has(warning))
  if (added.length > 0) unreadWarnings.value = [...unreadWarnings.value, ...added]
}

export function dismissWarnings(): void {
  unreadWarnings.value = []
}
