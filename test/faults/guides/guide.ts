/** Runs a guide section by section, with the files that it tells the reader to save. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import {
  commandsBelow,
  commandsOn,
  type ManualCommand,
  type ManualRunner,
  readPage,
} from '../../support/clients/manual.ts'

/** A code block whose first line is a comment with a file name. */
const NAMED_FILE = /^```\w+\n(# (\S+)\n[\s\S]*?)^```$/gm

export interface Guide {
  /** Runs the commands under a heading. One whose output on the page has an error must exit with a status of 1. */
  follow(heading: string): Promise<void>
  /** Fails if the page has a command that was not run. */
  assertComplete(): void
}

function withExpectedStatus(command: ManualCommand): ManualCommand {
  const showsError = command.shown.some((line) => /^error\b/i.test(line))
  return showsError ? { ...command, text: `${command.text}; [ $? = 1 ]` } : command
}

/** `page` is relative to docs/. Its files are saved in `directory`. */
export function openGuide(page: string, directory: string, run: ManualRunner): Guide {
  const text = readPage(page)
  for (const [, content = '', name = ''] of text.matchAll(NAMED_FILE)) writeFileSync(join(directory, name), content)
  const remaining = new Set(commandsOn(page).map(({ place }) => place))
  return {
    async follow(heading) {
      const commands = commandsBelow(page, heading)
      await run(commands.map(withExpectedStatus))
      for (const { place } of commands) remaining.delete(place)
    },
    assertComplete: () => assert.equal([...remaining], []),
  }
}
