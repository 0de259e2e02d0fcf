/** `flotilla image`: container images on the machines. */
import type { Command } from 'commander'
import { runClient, withExamples, withKubeconfig } from '../client/session.ts'
import { type Io, processIo } from '../terminal/io.ts'

export function addImageCommands(program: Command, io: Io = processIo): void {
  const image = program.command('image').description('manage container images on the machines')
  const command = withKubeconfig(image.command('load').description('load a "docker save" archive onto machines'))
    .argument('<file>', 'tar archive, optionally gzipped')
    .option('-m, --machine <name...>', 'only on these machines (default: all)')
    .action((file, { machine, ...options }) =>
      runClient(io, options, async (session) => (await import('./images.ts')).loadImages(session, file, machine)),
    )
  withExamples(command, [
    'docker save web:1 -o web.tar',
    'flotilla image load web.tar',
    'flotilla image load web.tar --machine m1 m2',
    'flotilla image load --machine m1 web.tar',
  ])
}
