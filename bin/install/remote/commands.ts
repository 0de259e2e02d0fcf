/** `flotilla machine add`. */
import { type Command, InvalidArgumentError } from 'commander'
import { runLocalCommand, withExamples, withKubeconfig } from '../../cli/client/session.ts'
import type { Io } from '../../cli/terminal/io.ts'
import { parseAdvertiseHost } from '../../daemons/server-flags.ts'
import { IGNORABLE_CHECKS } from './checks/finding.ts'

const repeatable = (value: string, previous: readonly string[] = []) => [...previous, value]

export function addMachineAddCommand(machine: Command, io: Io): void {
  const command = withKubeconfig(machine.command('add'))
    .summary('install Flotilla on Debian hosts over SSH, and join them to the fleet')
    .description(
      'Installs Flotilla on Debian hosts over SSH, and joins them to the fleet. If the kubeconfig does not exist, creates a fleet on the first host and writes that file. Run it again to continue after a failure.',
    )
    .argument('<host...>', '[USER@]HOST, an alias from the SSH configuration, or ssh://[USER@]HOST:PORT')
    .option('--server', 'make the hosts servers as well as machines; three servers tolerate one failure')
    .option('--package <file>', 'the .deb, once per architecture (default: those in dist/package)', repeatable)
    .option('--advertise-host <host>', "in a new fleet, the first host's address for the others", parseAdvertiseHost)
    .option('-F, --ssh-config <file>', 'SSH configuration file (default: that of ssh)')
    .option('-o, --ssh-option <option>', 'an option for ssh, such as IdentityFile=key; repeatable', repeatable)
    .option('--sudo-password-file <file>', 'file whose first line is the sudo password (default: prompt)')
    .option('--lock-timeout <duration>', 'how long to wait for another package manager on a host', '5m')
    .option('--dry-run', 'only check the hosts')
    .option(
      '--ignore-checks <names>',
      `treat the errors of these checks as warnings: ${IGNORABLE_CHECKS.join()}`,
      parseCheckNames,
    )
    .action((hosts, options) =>
      runLocalCommand(io, async (context) => (await import('./add.ts')).addMachines(hosts, options, context, io)),
    )
  withExamples(command, [
    'flotilla machine add --server root@10.0.0.1 root@10.0.0.2 root@10.0.0.3',
    'flotilla machine add web-1 admin@web-2 --package flotilla_0.3.0_amd64.deb',
    'flotilla machine add web-3 -o ProxyJump=bastion -o StrictHostKeyChecking=accept-new',
  ])
}

function parseCheckNames(text: string, previous: readonly string[] = []): string[] {
  const names = text.split(',')
  if (names.every((name) => IGNORABLE_CHECKS.some((known) => known === name))) return [...previous, ...names]
  throw new InvalidArgumentError(`Expected some of ${IGNORABLE_CHECKS.join()}.`)
}
