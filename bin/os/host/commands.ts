/** `flotilla update init` and `flotilla update example`. */
import type { Command } from 'commander'
import { runLocalCommand, withExamples } from '../../cli/client/session.ts'
import type { Io } from '../../cli/terminal/io.ts'

interface Init {
  readonly dir: string
  readonly compatible?: string
  readonly print?: boolean
}

export function addUpdateHostCommands(update: Command, io: Io): void {
  const init = update
    .command('init')
    .description('write the GRUB and RAUC configuration for an A/B host; keeps edited files')
    .option('--dir <dir>', 'root directory of the host or of its image', '/')
    .option(
      '--compatible <name>',
      'RAUC compatible string that releases must match (default: detected, such as debian-amd64)',
    )
    .option('--print', 'print the files instead of writing them')
    .action(({ dir, compatible, print }: Init) =>
      runLocalCommand(io, async ({ print: say }) => {
        const { hostFiles, initHost, ownCompatible } = await import('./init.ts')
        if (!print) return initHost({ dir, compatible }, say)
        for (const [path, text] of hostFiles(compatible ?? (await ownCompatible(dir))))
          await say(`### ${path}\n${text}`)
      }),
    )
  withExamples(init, ['flotilla update init --print', 'flotilla update init --dir ./rootfs --compatible edge-amd64'])
  // The agent runs this in a scope with a low weight.
  update.command('__download', { hidden: true }).action(async () => {
    const { serveDownload } = await import('../../../node-agent/update/download-process.ts')
    await serveDownload(process.stdin, (line) => process.stdout.write(line))
  })
  const example = update
    .command('example')
    .summary('build signed example releases for the machines of "flotilla up"')
    .description(
      'Builds small signed releases for the machines of "flotilla up", which read them from "releases" in the data directory. Other hosts cannot boot them.',
    )
    .argument('<dir>', 'output directory; its signing CA is created if missing')
    .argument('[version...]', 'versions to build (default: 2.0, and 3.0, which fails its health checks)')
    .action((dir: string, versions: string[]) =>
      runLocalCommand(io, async ({ print: say }) => {
        const { EXAMPLES, exampleBundle } = await import('./example.ts')
        const wrong = versions.find((version) => !/^\w[\w.+-]*$/.test(version))
        if (wrong !== undefined) throw new Error(`"${wrong}" is not a valid version`)
        for (const version of versions.length > 0 ? versions : Object.keys(EXAMPLES))
          await say(await exampleBundle(dir, version))
      }),
    )
  withExamples(example, ['flotilla update example ./releases', 'flotilla update example DATA-DIR/releases 4.0'])
}
