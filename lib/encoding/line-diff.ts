/** A line-based diff. */

export interface DiffLine {
  readonly sign: ' ' | '-' | '+'
  readonly text: string
}

/** If more than `maxCells` comparisons are needed, the changed region is reported as replaced in full. */
export function diffLines(before: string, after: string, maxCells: number): DiffLine[] {
  const [old, fresh] = [linesOf(before), linesOf(after)]
  const top = commonLines(old, fresh)
  const end = commonLines(old.slice(top).toReversed(), fresh.slice(top).toReversed())
  const unchanged = (text: string): DiffLine => ({ sign: ' ', text })
  return [
    ...old.slice(0, top).map(unchanged),
    ...middle(old.slice(top, old.length - end), fresh.slice(top, fresh.length - end), maxCells),
    ...old.slice(old.length - end).map(unchanged),
  ]
}

function linesOf(text: string): string[] {
  return text === '' ? [] : text.replace(/\n$/, '').split('\n')
}

function commonLines(one: readonly string[], other: readonly string[]): number {
  const first = one.findIndex((line, at) => line !== other[at])
  return first < 0 ? one.length : first
}

/** Diffs by the longest common subsequence. */
function middle(old: readonly string[], fresh: readonly string[], maxCells: number): DiffLine[] {
  const width = fresh.length + 1
  const isLarge = (old.length + 1) * width > maxCells
  const common = isLarge ? undefined : commonLengths(old, fresh)
  const lines: DiffLine[] = []
  let [row, column] = [0, 0]
  while (row < old.length || column < fresh.length) {
    const [oldLine = '', newLine = ''] = [old[row], fresh[column]]
    const below = common?.[(row + 1) * width + column] ?? 0
    const right = common?.[row * width + column + 1] ?? 0
    if (common && row < old.length && column < fresh.length && oldLine === newLine) {
      lines.push({ sign: ' ', text: oldLine })
      row++
      column++
    } else if (row < old.length && (column === fresh.length || below >= right)) {
      lines.push({ sign: '-', text: oldLine })
      row++
    } else {
      lines.push({ sign: '+', text: newLine })
      column++
    }
  }
  return lines
}

/** The table of longest common subsequence lengths for each pair of suffixes. */
function commonLengths(old: readonly string[], fresh: readonly string[]): Uint32Array {
  const width = fresh.length + 1
  const lengths = new Uint32Array((old.length + 1) * width)
  const at = (row: number, column: number): number => lengths[row * width + column] ?? 0
  for (let row = old.length - 1; row >= 0; row--)
    for (let column = fresh.length - 1; column >= 0; column--)
      lengths[row * width + column] =
        old[row] === fresh[column] ? at(row + 1, column + 1) + 1 : Math.max(at(row + 1, column), at(row, column + 1))
  return lengths
}
