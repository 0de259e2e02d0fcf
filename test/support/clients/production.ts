/** Reads the report of `flotilla status --production`, and runs its commands as a user would. */
import * as assert from 'uvu/assert'
import { ITEMS, type ItemResult } from '../../../bin/production/checklist.ts'
import { until } from '../until.ts'

/** Runs a command line that starts with `flotilla`. */
export type RunLine = (line: string) => Promise<{ readonly code: number; readonly output: string }>

/** Splits a command line as a shell does, given that it has only single quotes. Omits the program's name. */
export function splitArguments(line: string): string[] {
  const words = line.match(/'[^']*'|\S+/g) ?? []
  return words.slice(1).map((word) => word.replaceAll("'", ''))
}

export function statusCommand(...ids: string[]): string {
  const others = ITEMS.map((item) => item.id).filter((other) => !ids.includes(other))
  return `flotilla status --production --skip ${others.join()}`
}

export function untilItem(run: RunLine, id: string, state: ItemResult['state']): Promise<ItemResult> {
  const read = async (): Promise<ItemResult> => {
    const { output } = await run(`${statusCommand(id)} -o json`)
    const item = (JSON.parse(output).items as ItemResult[]).find((each) => each.id === id)
    if (item?.state !== state) throw new Error(JSON.stringify(item))
    return item
  }
  return until(read, { what: `${id} is ${state}`, timeoutMs: 6_000 })
}

/** Expects the item to fail, and to pass after its commands. `values` replace the words in capitals. */
export async function fixItem(
  run: RunLine,
  id: string,
  values: Readonly<Record<string, string>> = {},
): Promise<ItemResult> {
  const { findings } = await untilItem(run, id, 'failed')
  for (const command of new Set(findings.flatMap(({ commands }) => commands))) {
    const { code, output } = await run(command.replace(/[A-Z_]+/g, (word) => values[word] ?? word))
    assert.is(code, 0, `${command}\n${output}`)
  }
  return await untilItem(run, id, 'passed')
}
