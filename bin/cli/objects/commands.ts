/** `flotilla get` and `flotilla watch`, for objects of any kind. */
import type { Command } from 'commander'
import { runClient, withExamples, withKubeconfig } from '../client/session.ts'
import type { Io } from '../terminal/io.ts'

export function addGet(program: Command, io: Io): void {
  const command = addSelectionOptions(
    withKubeconfig(program.command('get').description('list or show objects, such as units, machines and events')),
  )
    .argument('<kind>', 'KIND, KIND,KIND or KIND/NAME')
    .argument('[name...]', 'object names, or more KIND/NAME pairs')
    .option('-w, --watch', 'watch for changes after listing')
    .action((kind, names, options) =>
      runClient(io, options, async (session) => (await import('./get.ts')).get(session, [kind, ...names], options)),
    )
  withExamples(command, [
    'flotilla get units',
    'flotilla get units -o wide -l app=web',
    'flotilla get unit/web.service machine/m1 -o yaml',
    'flotilla get events -A --field-selector type=Warning',
    'flotilla get units -w',
  ])
}

export function addWatch(program: Command, io: Io): void {
  const command = addSelectionOptions(
    withKubeconfig(program.command('watch').description('print a line for each change (same as get -w)')),
  )
    .argument('<kind>', 'KIND or KIND/NAME')
    .argument('[name]', 'object name')
    .action((kind, name, options) =>
      runClient(io, options, async (session) => {
        const { get } = await import('./get.ts')
        return get(session, name === undefined ? [kind] : [kind, name], { ...options, watch: true })
      }),
    )
  withExamples(command, [
    'flotilla watch units',
    'flotilla watch unit web.service',
    'flotilla watch events --output-watch-events',
  ])
}

function addSelectionOptions(command: Command): Command {
  return command
    .option('-o, --output <format>', 'output format: wide, yaml, json or name')
    .option('-l, --selector <labels>', 'label selector, such as app=web,tier!=test')
    .option('--field-selector <fields>', 'field selector, such as spec.machineName=m1')
    .option('-n, --namespace <name>', 'namespace, for namespaced kinds')
    .option('-A, --all-namespaces', 'list objects in all namespaces')
    .option('--no-headers', 'omit the column headers')
    .option('--output-watch-events', 'with -w: prefix each row with ADDED, MODIFIED or DELETED')
}
