/** Defines `flotilla compose`, with the flags of `docker compose` in the same positions. */
import { type Command, Option } from 'commander'
import { runClient, type Session, withExamples, withKubeconfig } from '../../cli/client/session.ts'
import type { Io } from '../../cli/terminal/io.ts'
import { appendFlagValue, jsonOutputOption } from '../../cli/terminal/options.ts'
import {
  acceptFlags,
  appendScaleValue,
  parseCount,
  pullOption,
  refuseFlags,
  stopTimeoutOption,
  waitTimeoutOption,
} from './flags.ts'

type Handler<Arguments, Options> = (
  session: Session,
  args: Arguments,
  options: Options,
) => Promise<number> | Promise<void>

const NO_DRY_RUN = {
  '--dry-run': '"flotilla compose ps -a" lists the containers, and "up --dry-run" previews a change',
}

export function addComposeCommands(program: Command, io: Io): void {
  const group = withKubeconfig(program.command('compose').description('manage a Compose project by service name'))
    .option('-f, --file <path>', 'Compose file (repeatable; default: found as Compose finds it)', appendFlagValue)
    .option('-p, --project-name <name>', 'name of the project, and thus of its namespace')
    .option('--project-directory <dir>', 'base of relative paths (default: the directory of the first file)')
    .option('--env-file <file>', 'read variables from this file instead of .env (repeatable)', appendFlagValue)
    .option('--profile <name>', 'enable a profile (repeatable)', appendFlagValue)
    .addOption(new Option('--progress <mode>', 'progress output').choices(['auto', 'tty', 'plain', 'quiet']))
    .addOption(new Option('--ansi <mode>', 'colors').choices(['auto', 'never']))
  // Otherwise the -f of an unknown command, as in `rm -f`, would be read as --file.
  group.passThroughOptions()
  acceptFlags(group, ['-n <name>'])
  refuseFlags(group, {
    '--dry-run': 'put it after "up" or "rollback"',
    '--parallel <count>': 'order the services with depends_on',
    '--compatibility': 'omit it, because the deploy keys apply without it',
    '--all-resources': 'omit it, because a volume or network is created with the first service that uses it',
  })
  for (const add of [addUp, addDown, addPs, addLogs, addExec, addRun, addLifecycle, addPull, addRollback])
    add(group, io)
  for (const command of group.commands) {
    withKubeconfig(command)
    if (!command.options.some(({ long }) => long === '--dry-run')) refuseFlags(command, NO_DRY_RUN)
  }
  withExamples(group, [
    'flotilla compose up -d',
    'flotilla compose -p shop logs -f web',
    'flotilla compose run --rm web ./manage.py migrate',
    'flotilla compose restart worker',
    'flotilla compose scale web=3',
    'flotilla compose rollback',
  ])
}

/** The handler gets the command's arguments as one list, and its options together with those of the group. */
function setHandler<Arguments, Options>(
  command: Command,
  io: Io,
  load: () => Promise<Handler<Arguments, Options>>,
): void {
  command.action(() => {
    const { projectName, n: name, file: files = [], ansi, ...inherited } = command.parent?.opts() ?? {}
    const options = {
      ...inherited,
      ...command.opts(),
      files,
      namespace: projectName ?? name,
      ...(ansi === 'never' && { color: false }),
    }
    return runClient(io, options, async (session) => {
      const handle = await load()
      const code = await handle(session, command.processedArgs.flat() as Arguments, options as Options)
      return typeof code === 'number' ? code : 0
    })
  })
}

function addServiceCommand(group: Command, name: string, description: string): Command {
  return group.command(name).description(description).argument('[service...]', 'service names (default: all)')
}

function addWaitOptions(command: Command): Command {
  return command
    .option('--wait', 'wait until the services are healthy and stay up')
    .option('--atomic', 'like --wait, but revert every change otherwise')
    .addOption(waitTimeoutOption())
    .option('--min-ready <duration>', 'how long they must then stay healthy without a restart')
    .option(
      '--allow-detach <service>',
      'let this service start without the data that it had (repeatable)',
      appendFlagValue,
    )
    .option('--dry-run', 'run the checks and list the changes')
}

function addUp(group: Command, io: Io): void {
  const command = addWaitOptions(addServiceCommand(group, 'up', 'deploy and start services, and follow their logs'))
    .option('-d, --detach', 'do not follow the logs; --wait and --atomic imply it')
    .option('--build', 'build the images first (the default)')
    .option('--no-build', 'use the images that exist')
    .addOption(pullOption())
    .option('--no-deps', 'leave out the dependencies of the named services')
    .option('--force-recreate', 'replace the containers even if nothing has changed')
    .addOption(new Option('--no-recreate', 'keep the deployed services as they are').conflicts('forceRecreate'))
    .option('--scale <service=count>', 'override the number of containers (repeatable)', appendScaleValue)
    .option('--remove-orphans', 'delete the services that have left the file, but not their volumes')
    .option('--timestamps', 'show the time of each log line')
  addLogFormatOptions(command)
  acceptFlags(command, ['-y, --yes', '--quiet-pull'])
  const useRun = 'use "flotilla compose run SERVICE", which returns its exit code'
  const useLogs = 'use -d, and then "flotilla compose logs -f SERVICE"'
  refuseFlags(command, {
    '--abort-on-container-exit': useRun,
    '--abort-on-container-failure': useRun,
    '--exit-code-from <service>': useRun,
    '--attach <service>': useLogs,
    '--no-attach <service>': useLogs,
    '--attach-dependencies': useLogs,
    '--menu': useLogs,
    '--always-recreate-deps': 'name the dependencies too, with --force-recreate',
    '--no-start': 'use --dry-run, or --scale SERVICE=0',
    '--quiet-build': 'set BUILDKIT_PROGRESS=quiet',
    '-V, --renew-anon-volumes': '"flotilla volume reset" empties a volume',
    '-t, --timeout <seconds>':
      '--wait-timeout limits the wait; for the time to stop, set stop_grace_period, or first run "flotilla compose stop -t SECONDS"',
    '-w, --watch': 'run "flotilla compose up -d" after each change',
  })
  setHandler(command, io, async () => (await import('./deployment.ts')).up)
  withExamples(command, ['flotilla compose up -d', 'flotilla compose up --atomic --no-deps web'])
}

function addDown(group: Command, io: Io): void {
  const command = addServiceCommand(group, 'down', 'stop and delete services, but keep their volumes')
    .option('-v, --volumes', 'also delete the volumes; their data is kept for seven days')
    .option('--remove-orphans', "also delete the project's services that are not in the files")
    .addOption(stopTimeoutOption())
  refuseFlags(command, { '--rmi <type>': 'the machines delete unused images, and so does "flotilla image remove"' })
  setHandler(command, io, async () => (await import('./deployment.ts')).down)
}

function addPs(group: Command, io: Io): void {
  const command = addServiceCommand(group, 'ps', 'list containers')
    .option('-a, --all', 'also list exited, stopped and one-off containers')
    .option('-q, --quiet', 'print only the IDs, which are the names of the pods')
    .option('--services', 'print only the names of the services')
    .option(
      '--status <state>',
      'created, running, restarting, removing, exited or unknown (repeatable)',
      appendFlagValue,
    )
    .option('--filter <status=state>', 'same as --status')
    .addOption(new Option('--format <format>', 'json prints one object per line').choices(['table', 'json']))
    .addOption(jsonOutputOption())
  acceptFlags(command, ['--no-trunc', '--orphans'])
  setHandler(command, io, async () => (await import('./ps.ts')).ps)
}

function addLogFormatOptions(command: Command): void {
  command.option('--no-log-prefix', "omit the container's name from log lines").option('--no-color', 'print no colors')
}

function addLogs(group: Command, io: Io): void {
  const command = addServiceCommand(group, 'logs', 'show the output of containers')
    .option('-f, --follow', 'follow the output, also of new containers')
    .option('-n, --tail <count>', 'number of lines from the end of each log (default: all)')
    .option('--since <time>', 'show the lines since a time, such as 12h or 03:00, also of removed containers')
    .addOption(new Option('--until <time>', 'show the lines before a time').conflicts('follow'))
    .option('--grep <pattern>', 'show the lines that match an RE2 regular expression')
    .option('--index <number>', 'show only this replica, counted from 1', parseCount)
    .option('-t, --timestamps', 'show the time of each line')
    .addOption(jsonOutputOption())
  addLogFormatOptions(command)
  setHandler(command, io, async () => (await import('./logs.ts')).logs)
}

/** Everything after the service's name belongs to the command in the container. */
function addProcessCommand(group: Command, name: string, description: string): Command {
  const command = group.command(name).description(description).argument('<service>', 'service name')
  acceptFlags(command, ['-i, --interactive', '--interactive=false', '-t, --tty', '--no-TTY'])
  return command
    .passThroughOptions()
    .option('-d, --detach', 'leave the command running in the background')
    .option('-e, --env <name[=value]>', 'set a variable (repeatable)', appendFlagValue)
    .option('-u, --user <user[:group]>', 'run as this user')
    .option('-w, --workdir <dir>', 'working directory')
    .option('-T, --no-tty', 'allocate no terminal (default: one if standard input and output are terminals)')
    .on('option:no-TTY', () => command.setOptionValue('tty', false))
    .on('option:interactive=false', () => command.setOptionValue('interactive', false))
}

function addExec(group: Command, io: Io): void {
  const command = addProcessCommand(group, 'exec', 'run a command in a running container')
    .argument('<command...>', 'the command and its arguments')
    .option('--index <number>', 'use this replica, counted from 1', parseCount)
  refuseFlags(command, { '--privileged': 'use -u root, or give the service cap_add' })
  setHandler(command, io, async () => (await import('./exec.ts')).exec)
  withExamples(command, ['flotilla compose exec db psql -U shop', 'flotilla compose exec -u root web sh'])
}

function addRun(group: Command, io: Io): void {
  const command = addProcessCommand(
    group,
    'run',
    'run a command in a new container of a service, as the file defines it',
  )
    .argument('[command...]', "the command and its arguments (default: the service's)")
    .option('--entrypoint <command>', 'override the entrypoint')
    .option('-v, --volume <volume:path[:ro]>', 'also mount a named volume of the project (repeatable)', appendFlagValue)
    .option('--name <name>', 'name of the container')
    .option('--no-deps', 'do not start the dependencies')
    .option('--rm', 'with -d: delete the container when it exits, not a day later; others are always deleted')
    .option('--build', 'build the image first (the default)')
    .option('--no-build', 'use the image that exists')
    .addOption(pullOption())
    .option('--cap-add <name>', 'add a Linux capability (repeatable)', appendFlagValue)
    .option('--cap-drop <name>', 'drop a Linux capability (repeatable)', appendFlagValue)
  acceptFlags(command, ['-q, --quiet', '--quiet-pull'])
  const usePortForward = 'a one-off container gets no traffic; reach it with "kubectl port-forward"'
  refuseFlags(command, {
    '-p, --publish <port>': usePortForward,
    '-P, --service-ports': usePortForward,
    '--use-aliases': usePortForward,
    '-l, --label <label>': 'identify the container with --name',
    '--env-from-file <file>': "use -e, or the service's env_file",
    '--quiet-build': 'set BUILDKIT_PROGRESS=quiet',
    '--remove-orphans': 'use "flotilla compose up --remove-orphans"',
  })
  setHandler(command, io, async () => (await import('./run.ts')).run)
  withExamples(command, ['flotilla compose run --rm web ./manage.py migrate', 'flotilla compose run --rm web sh'])
}

function addLifecycle(group: Command, io: Io): void {
  const restart = addServiceCommand(group, 'restart', 'restart services with their deployed configuration')
    .option('--no-deps', 'do not restart the services that depend on them with "restart: true"')
    .addOption(stopTimeoutOption())
  setHandler(restart, io, async () => (await import('./lifecycle.ts')).restart)

  const stop = addServiceCommand(group, 'stop', 'stop services').addOption(stopTimeoutOption())
  setHandler(stop, io, async () => (await import('./lifecycle.ts')).stop)

  const start = addServiceCommand(group, 'start', 'start stopped and exited services, and their dependencies')
    .option('--wait', 'wait until the services are healthy')
    .addOption(waitTimeoutOption())
  setHandler(start, io, async () => (await import('./lifecycle.ts')).start)

  const scale = group
    .command('scale')
    .description('set the number of containers of services')
    .argument('<service=count...>', 'such as web=3', appendScaleValue)
    .option('--no-deps', 'do not start stopped dependencies')
  setHandler(scale, io, async () => (await import('./lifecycle.ts')).scale)
}

function addPull(group: Command, io: Io): void {
  const command = addServiceCommand(group, 'pull', 'pull the current images of the tags, for the next "up"')
    .option('--include-deps', 'also pull the images of the dependencies')
    .option('--ignore-buildable', 'skip the services that have "build"')
    .option('--ignore-pull-failures', 'only warn if an image cannot be pulled')
    .addOption(new Option('--policy <policy>', 'with missing, resolved tags are kept').choices(['always', 'missing']))
    .option('-q, --quiet', 'print no progress')
  setHandler(command, io, async () => (await import('./deployment.ts')).pull)
}

function addRollback(group: Command, io: Io): void {
  const command = addWaitOptions(
    group.command('rollback').description('return all services to the previous deployment'),
  )
  setHandler(command, io, async () => (await import('./deployment.ts')).rollback)
}
