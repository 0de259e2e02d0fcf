/** `flotilla os publish`. */
import { type Command, InvalidArgumentError } from 'commander'
import { CHANNEL_NAME } from '../../../crds/update-policy/channel-name.ts'
import { runLocalCommand, withExamples } from '../client/session.ts'
import { defaultKeysDirectory, keysOption } from '../os/options.ts'
import type { Io } from '../terminal/io.ts'

interface Options {
  readonly channel: string
  readonly to: string
  readonly keys?: string
}

function parseChannel(name: string): string {
  if (CHANNEL_NAME.test(name)) return name
  throw new InvalidArgumentError('Expected up to 63 letters, digits, dots and hyphens, such as stable.')
}

export function addPublishCommand(os: Command, io: Io): void {
  const command = os
    .command('publish')
    .summary('add a release to a channel that machines update from')
    .description(
      'Copies a release into a directory and signs the index of its channel. Serve the directory with any static web server, and set spec.channel of an UpdatePolicy to its URL.',
    )
    .argument('<bundle>', 'the .raucb file of the release')
    .option('--channel <name>', 'name of the channel', parseChannel, 'stable')
    .requiredOption('--to <dir>', 'directory that the web server serves; created if missing')
    .addOption(keysOption())
    .action((bundle: string, { channel, to, keys }: Options) =>
      runLocalCommand(io, async ({ env, say, note, signal }) => {
        const { publish } = await import('./publish.ts')
        const keysDirectory = keys ?? defaultKeysDirectory(env)
        await say(await publish({ bundle, channel, directory: to, keysDirectory, onProgress: note, signal }))
      }),
    )
  withExamples(command, [
    'flotilla os publish out/flotilla-os-2.0.raucb --channel stable --to /var/www/html/os',
    'flotilla os publish out/flotilla-os-2.1.raucb --channel beta --to ./www --keys ./keys',
  ])
}
