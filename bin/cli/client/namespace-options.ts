/** The namespace option of commands that take object references. `openApi` makes it the session's namespace. */
import { type Command, Option } from 'commander'
import { startsWithKind } from './reference-arguments.ts'

const DESCRIPTION = 'namespace of the objects that do not name one'
/** The values of `-n` that are a line count, in the commands that have `--tail`. */
export const LINE_COUNT = /^(?:-?\d+|all)$/

/** Adds `-n, --namespace`. */
export function withNamespace(command: Command): Command {
  return command.option('-n, --namespace <name>', DESCRIPTION).hook('preAction', rejectBareNames)
}

/** Adds `--namespace`, `--tail`, and `-n`, which is a line count in journalctl and a namespace in kubectl. */
export function withNamespaceAndTail(command: Command, tailDescription: string): Command {
  return command
    .option('--namespace <name>', DESCRIPTION)
    .addOption(new Option('--tail, --lines <count>', tailDescription))
    .option('-n <namespace|count>', 'same as --tail for a number or "all", and as --namespace otherwise')
    .on('option:n', (value: string) => {
      command.setOptionValueWithSource(LINE_COUNT.test(value) ? 'lines' : 'namespace', value, 'cli')
      // Commander has also stored the value under the flag's own name.
      command.setOptionValue('n', undefined)
    })
    .hook('preAction', rejectBareNames)
}

/** A bare name is a unit or a machine, but a user who passes a namespace means a pod or a workload. */
function rejectBareNames(command: Command): void {
  const { namespace } = command.opts<{ namespace?: string }>()
  const references: string[] = [command.processedArgs[0] ?? []].flat()
  const [name] = references
  if (!namespace || name === undefined || references.some((word) => word.includes('/'))) return
  if (startsWithKind(command.args.slice(0, Math.max(references.length, 2)))) return
  command.error(
    `error: "${name}" names a unit or a machine, and these have no namespace; for an object in the namespace "${namespace}", add its kind, as in deployment/${name} or pod/${name}; for a Compose service, use "flotilla compose -p ${namespace} COMMAND ${name}"`,
  )
}
