/** `flotilla volume files` and `delete-files`. */
import type { Command } from 'commander'
import { joinKind } from '../client/reference-arguments.ts'
import { runClient, withExamples, withKubeconfig } from '../client/session.ts'
import type { Io } from '../terminal/io.ts'
import { jsonOutputOption } from '../terminal/options.ts'

export function addFileCommands(volume: Command, io: Io): void {
  const files = () => import('./files.ts')
  const add = (name: string, description: string, examples: readonly string[]): Command =>
    withExamples(withKubeconfig(volume.command(name).description(description)), examples)
      .argument('<claim>', 'pvc/NAME')
      .option('-n, --namespace <name>', 'namespace of the claim')
  add('files', 'list the files and directories in a claim, largest first, even if its pods are stopped', [
    'flotilla volume files pvc/uploads -n shop',
    "flotilla volume files pvc/uploads -n shop 'tmp/*.part'",
  ])
    .argument('[path]', 'a directory, or a path whose last part may contain * (default: the top of the claim)')
    .addOption(jsonOutputOption())
    .action((first, second, options) => {
      const [word = first, path = ''] = joinClaim(second === undefined ? [first] : [first, second])
      return runClient(io, options, async (session) => (await files()).listFiles(session, word, path, options))
    })
  add('delete-files', 'permanently delete files and directories in a claim, even if its disk is full', [
    'flotilla volume delete-files pvc/uploads -n shop cache',
    "flotilla volume delete-files pvc/uploads -n shop 'tmp/*.part'",
  ])
    .argument('<path...>', 'relative to the top of the claim; the last part may contain *')
    .action((first, rest, options) => {
      const [word = first, ...paths] = joinClaim([first, ...rest])
      return runClient(io, options, async (session) => (await files()).deleteFiles(session, word, paths, options))
    })
}

/** Accepts `pvc NAME` before the paths. */
function joinClaim(words: readonly string[]): string[] {
  return [...joinKind(words.slice(0, 2)), ...words.slice(2)]
}
