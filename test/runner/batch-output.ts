/** The markers that divide the output of a batch into one section per file. */

export const BATCH_END = '== end of batch'

export function sectionHeading(fileIndex: number): string {
  return `\n== file ${fileIndex} of batch`
}

/** Returns the output of each file that started, by its index in the batch. */
export function splitSections(output: string): Map<number, string> {
  const headings = [...output.matchAll(/^== file (\d+) of batch$/gm)]
  const sections = new Map<number, string>()
  for (const [position, heading] of headings.entries()) {
    const start = heading.index + heading[0].length
    const end = headings[position + 1]?.index
    sections.set(Number(heading[1]), output.slice(start, end).replace(BATCH_END, ''))
  }
  return sections
}
