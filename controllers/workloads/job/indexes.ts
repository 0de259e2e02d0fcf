/** Completion indexes of an Indexed Job, and their compact form in its status: `0-4,7`. */
import type { Pod } from '../../../crds/kubernetes/index.ts'

export const INDEX = 'batch.kubernetes.io/job-completion-index'

export function indexOf({ metadata }: Readonly<Pod>): number | undefined {
  const text = metadata.annotations?.[INDEX] ?? ''
  return /^\d+$/.test(text) ? Number(text) : undefined
}

/** Skips malformed parts, and indexes beyond `completions`, which may have been lowered. */
export function parseIndexes(text: string | undefined, completions: number): Set<number> {
  const found = new Set<number>()
  for (const part of (text ?? '').split(',')) {
    const [, first, last = first] = /^(\d+)(?:-(\d+))?$/.exec(part) ?? []
    if (first === undefined) continue
    for (let index = Number(first); index <= Math.min(Number(last), completions - 1); index++) found.add(index)
  }
  return found
}

export function formatIndexes(indexes: ReadonlySet<number>): string {
  const ranges: { readonly first: number; last: number }[] = []
  for (const index of [...indexes].toSorted((a, b) => a - b)) {
    const range = ranges.at(-1)
    if (range?.last === index - 1) range.last = index
    else ranges.push({ first: index, last: index })
  }
  return ranges
    .map(({ first, last }) => (first === last ? `${first}` : `${first}${last === first + 1 ? ',' : '-'}${last}`))
    .join(',')
}
