/** `flotilla machine init`, `add` and `live-restore`. */

import { type Command, InvalidArgumentError, Option } from 'commander'
import { runClient, runLocalCommand, withExamples, withKubeconfig } from '../../cli/client/session.ts'
import type { Io } from '../../cli/terminal/io.ts'
import { appendFlagValue, parsePodCidr, parsePort, serviceCidrOption } from '../../cli/terminal/options.ts'
import { parseLeaseDuration } from '../../daemons/flags.ts'
import { parseAdvertiseHost } from '../../daemons/server-flags.ts'
import { IGNORABLE_CHECKS } from './checks/finding.ts'

export function addMachineSetupCommands(machine: Command, io: Io): void {
  addInit(machine, io)
  addAdd(machine, io)
  addLiveRestore(machine, io)
}

function addInit(machine: Command, io: Io): void {
  const command = withSetupOptions(machine.command('init'))
    .summary('create a fleet with secure defaults on Debian hosts, over SSH')
    .description(
      "Installs Flotilla on Debian hosts over SSH, creates a fleet, and writes its kubeconfig. The fleet encrypts its pod network with WireGuard, denies legacy clients, and turns on Docker's live-restore, also on hosts that are added later. Run it again to continue after a failure.",
    )
    .addOption(
      new Option(
        '--servers <count>',
        'how many of the first hosts become servers (default: 3, or 1 of fewer hosts)',
      ).choices(['1', '3', '5', '7']),
    )
    .option(
      '--pod-cidr <cidr>',
      'range of the pod network (default: 10.244.0.0/16, unless a host uses it)',
      parsePodCidr,
    )
    .option('--wireguard-port <port>', 'UDP port of the pod network (default: 51820)', parsePort)
    .action((hosts, options) =>
      runLocalCommand(io, async (context) => (await import('./init.ts')).initFleet(hosts, options, context, io)),
    )
  withExamples(command, [
    'flotilla machine init --kubeconfig fleet.kubeconfig root@host1 root@host2 root@host3',
    'flotilla machine init admin@203.0.113.5,name=db-1,address=203.0.113.5,label=zone=a',
  ])
}

function addAdd(machine: Command, io: Io): void {
  const command = withSetupOptions(machine.command('add'))
    .summary('install Flotilla on Debian hosts over SSH, and join them to the fleet')
    .description(
      'Installs Flotilla on Debian hosts over SSH, and joins them to the fleet. If the kubeconfig does not exist, creates a fleet on the first host and writes that file; unlike "machine init", without encryption. Run it again to continue after a failure.',
    )
    .option('--server', 'make the hosts servers as well as machines, or rejoin servers that are down')
    .action((hosts, options) =>
      runLocalCommand(io, async (context) => (await import('./add.ts')).addMachines(hosts, options, context, io)),
    )
  withExamples(command, [
    'flotilla machine add --server root@10.0.0.1 root@10.0.0.2 root@10.0.0.3',
    'flotilla machine add web-1 admin@web-2 --package flotilla_0.6.0_amd64.deb',
    'flotilla machine add root@10.0.0.4,name=db-2,label=disk=ssd',
    'flotilla machine add web-3 -o ProxyJump=bastion -o StrictHostKeyChecking=accept-new',
  ])
}

function addLiveRestore(machine: Command, io: Io): void {
  const command = withKubeconfig(machine.command('live-restore'))
    .summary('keep pods running while Docker restarts')
    .description("Adds live-restore to Docker's daemon.json on machines, and reloads Docker. Nothing is restarted.")
    .argument('[machine...]', 'machine names (default: all)')
    .action((names, options) =>
      runClient(io, options, async (session) =>
        (await import('../live-restore/machines.ts')).enableOnMachines(session, names),
      ),
    )
  withExamples(command, ['flotilla machine live-restore', 'flotilla machine live-restore web-1 web-2'])
}

function withSetupOptions(command: Command): Command {
  return withKubeconfig(command)
    .argument(
      '<host...>',
      '[USER@]HOST, an alias from the SSH configuration, or ssh://[USER@]HOST:PORT; then any of ,name=NAME ,address=IP ,label=KEY=VALUE',
    )
    .addOption(
      serviceCidrOption('Service IP range of a new fleet (default: 10.96.0.0/16, unless the first host uses it)'),
    )
    .option(
      '--lease-duration <duration>',
      'machine lease of the hosts that join, 2s to 5m (default: that of the fleet, or 8s for a new one)',
      parseLeaseDuration,
    )
    .option('--package <file>', 'the .deb, once per architecture (default: those in dist/package)', appendFlagValue)
    .option('--advertise-host <host>', "in a new fleet, the first host's address for the others", parseAdvertiseHost)
    .option('-F, --ssh-config <file>', 'SSH configuration file (default: that of ssh)')
    .option('-o, --ssh-option <option>', 'an option for ssh, such as IdentityFile=key; repeatable', appendFlagValue)
    .option('--sudo-password-file <file>', 'file whose first line is the sudo password (default: prompt)')
    .option('--lock-timeout <duration>', 'how long to wait for another package manager on a host', '5m')
    .option('--dry-run', 'only check the hosts')
    .option(
      '--ignore-checks <names>',
      `treat the errors of these checks as warnings: ${IGNORABLE_CHECKS.join()}`,
      parseCheckNames,
    )
}

function parseCheckNames(text: string, previous: readonly string[] = []): string[] {
  const names = text.split(',')
  if (names.every((name) => IGNORABLE_CHECKS.some((known) => known === name))) return [...previous, ...names]
  throw new InvalidArgumentError(`Expected some of ${IGNORABLE_CHECKS.join()}.`)
}
