/** `flotilla apply` and `flotilla delete`, which take manifests or a Compose project. */

import { type Command, Option } from 'commander'
import { runClient, withExamples, withKubeconfig } from '../cli/client/session.ts'
import type { Io } from '../cli/terminal/io.ts'
import { appendFlagValue } from '../cli/terminal/options.ts'

const FILENAME_FLAGS = '-f, --filename <path>'

export function addApply(program: Command, io: Io): void {
  const command = withKubeconfig(
    program.command('apply').description('create or update objects from manifests, unit files or a Compose project'),
  )
    .option(FILENAME_FLAGS, 'file, directory, or - for standard input (repeatable)', appendFlagValue)
    .option('-R, --recursive', 'read directories recursively')
    .option('-n, --namespace <name>', 'namespace for objects that do not specify one, or the name of a Compose project')
    .option('--dry-run [mode]', 'validate on the server without persisting anything')
    .option('--server-side', 'use server-side apply, which tracks field ownership')
    .option('--force-conflicts', 'with --server-side: take ownership of conflicting fields')
    .option('--field-manager <name>', 'manager name recorded for field ownership')
    .option('--wait', 'dry-run everything, apply it, and wait until it is healthy and has broken nothing else')
    .option('--atomic', 'like --wait, but revert every change otherwise; refuses changes that cannot be reverted')
    .option('--timeout <duration>', 'how long the objects may take to become healthy; 0 means no limit (default: 5m)')
    .option(
      '--min-ready <duration>',
      'how long they must then stay healthy without a restart (default: 10s; 6s for Compose with --wait)',
    )
    .option('-o, --output <format>', 'output format: yaml, json or name')
    .addOption(
      new Option(
        '--attach <rollout>',
        'print the output of a Rollout, and exit with its result; Ctrl-C only detaches',
      ).conflicts(['filename', 'atomic', 'timeout', 'minReady', 'dryRun', 'output']),
    )
  addComposeOptions(command)
    .addOption(new Option('--pull <policy>', 'Compose: override pull_policy').choices(['always', 'missing', 'never']))
    .option('--no-build', 'Compose: use the images that exist instead of building them')
    .option('--remove-orphans', 'Compose: delete the services that have left the file, but not their volumes')
    .option(
      '--allow-detach <service>',
      'Compose: let this service start without the data that it had (repeatable)',
      appendFlagValue,
    )
    .action(async (options) => {
      if (options.filename === undefined && options.attach === undefined)
        command.error(`error: required option '${FILENAME_FLAGS}' not specified`)
      await runClient(io, options, async (session) => {
        if (options.attach === undefined) return await (await import('./dispatch.ts')).applyFiles(session, options)
        await (await import('../cli/objects/follow-rollout.ts')).attachToRollout(session, options.attach)
        return 0
      })
    })
  withExamples(command, [
    'flotilla apply -f web.service.yaml',
    'flotilla apply -f web.service',
    'flotilla apply -R -f units/ --dry-run',
    'flotilla apply -f shop/ --atomic --timeout 2m',
    'flotilla apply --attach apply-3fa81c07 -n shop',
    'flotilla get unit web.service -o yaml | flotilla apply -f -',
    'flotilla apply -f compose.yaml --wait',
    'flotilla apply -f compose.yaml -f compose.prod.yaml --env-file prod.env -n shop --atomic',
    'flotilla apply -f compose.yaml --dry-run -o yaml',
  ])
}

export function addDelete(program: Command, io: Io): void {
  const command = withKubeconfig(program.command('delete').description('delete objects and wait until they are gone'))
    .argument('[what...]', 'KIND NAME…, or KIND/NAME…')
    .option(
      '-f, --filename <path>',
      'delete the objects in a file, directory or - (standard input; repeatable)',
      appendFlagValue,
    )
    .option('-R, --recursive', 'read directories recursively')
    .option('-l, --selector <labels>', 'delete objects that match this label selector')
    .option('--all', 'delete all objects of the kind')
    .option('-n, --namespace <name>', 'namespace, for namespaced kinds, or the name of a Compose project')
    .option('--wait [bool]', 'wait for the deletion; --wait=false returns immediately', 'true')
    .option(
      '--timeout <duration>',
      'how long to wait; 0 means no limit (default: 60s, plus stop_grace_period for Compose)',
    )
    .option('--ignore-not-found', 'succeed if an object does not exist')
  addComposeOptions(command)
    .option('--volumes', 'Compose: also delete the volumes; their data is kept for seven days')
    .option('--remove-orphans', "Compose: also delete the project's services that are not in the files")
    .action((words, options) =>
      runClient(io, options, async (session) =>
        (await import('./dispatch.ts')).deleteSelected(session, words, options),
      ),
    )
  withExamples(command, [
    'flotilla delete unit web.service',
    'flotilla delete unit/web.service unit/db.service --wait=false',
    'flotilla delete units -l app=web',
    'flotilla delete -f web.service.yaml',
    'flotilla delete -f compose.yaml',
    'flotilla delete -f compose.yaml --volumes',
  ])
}

function addComposeOptions(command: Command): Command {
  return command
    .option('--profile <name>', 'Compose: enable a profile (repeatable)', appendFlagValue)
    .option('--env-file <file>', 'Compose: read variables from this file instead of .env (repeatable)', appendFlagValue)
}
