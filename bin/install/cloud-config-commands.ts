/** `flotilla cloud-config`: provisioning from a CoreOS-style cloud-config. */
import type { Command } from 'commander'
import { runLocalCommand, withExamples } from '../cli/client/session.ts'
import { type Io, processIo } from '../cli/terminal/io.ts'
import { dataDirOption } from '../daemons/flags.ts'

const load = () => import('./cloud-config.ts')

export function addCloudConfigCommands(program: Command, io: Io = processIo): void {
  const cloudConfig = program.command('cloud-config').description('provision a machine from a cloud-config file')
  const validate = cloudConfig
    .command('validate')
    .description('check a cloud-config and report each error with its line number')
    .argument('<file>', 'the file, or - for standard input')
    .action((file: string) =>
      runLocalCommand(io, async (session) => (await load()).validateCloudConfig(file, io, session)),
    )
  withExamples(validate, ['flotilla cloud-config validate user-data'])
  const apply = cloudConfig
    .command('apply')
    .description('apply a cloud-config to this machine; an invalid file changes nothing')
    .argument('[file]', 'the file, or - for standard input')
    .option('--url <url>', 'download the file from this URL, such as a metadata service')
    .option('--boot', 'read it from the kernel command line, a config drive or /etc/flotilla/cloud-config.yaml')
    .addOption(dataDirOption())
    .action((file, options) =>
      runLocalCommand(io, async (session) => (await load()).applyCloudConfig(file, options, io, session)),
    )
  withExamples(apply, [
    'flotilla cloud-config apply user-data',
    'flotilla cloud-config apply --url http://10.0.0.1/user-data',
  ])
}
