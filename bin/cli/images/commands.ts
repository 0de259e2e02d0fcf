/** `flotilla image`: container images that the fleet runs without a registry. */
import type { Command } from 'commander'
import { runClient, withExamples, withKubeconfig } from '../client/session.ts'
import { type Io, processIo } from '../terminal/io.ts'
import { jsonOutputOption } from '../terminal/options.ts'

export function addImageCommands(program: Command, io: Io = processIo): void {
  const image = program.command('image').description('manage container images on the machines')

  const load = withKubeconfig(
    image.command('load').description('load an image or a "docker save" archive onto machines'),
  )
    .argument('<file>', 'tar archive, optionally gzipped; - for standard input; or the name of an image on your Docker')
    .option('-n, --namespace <name>', 'load it for this namespace only, as flotilla.invalid/NAMESPACE/IMAGE')
    .option('-m, --machine <name...>', 'send it only to these machines; others copy it when needed (default: all)')
    .action((file, options) =>
      runClient(io, options, async (session) => (await import('./load.ts')).loadImages(session, file, options)),
    )
  withExamples(load, [
    'flotilla image load web:1',
    'docker save web:1 | flotilla image load -',
    'flotilla image load web.tar',
    'flotilla image load web.tar -n shop',
    'flotilla image load web.tar --machine m1 m2',
    'flotilla image load --machine m1 web.tar',
  ])

  const list = withKubeconfig(image.command('list').description('list the loaded images'))
    .option('-n, --namespace <name>', 'list only the images of this namespace')
    .addOption(jsonOutputOption())
    .action((options) =>
      runClient(io, options, async (session) => (await import('./list.ts')).printImages(session, options)),
    )
  withExamples(list, ['flotilla image list', 'flotilla image list -o json'])

  const remove = withKubeconfig(image.command('remove').description('remove loaded images from the fleet'))
    .argument('<image...>', 'names or IDs, as "flotilla image list" prints them')
    .option('-n, --namespace <name>', 'remove images of this namespace')
    .option('--force', 'remove it even if a workload or its rollback needs it; running containers are not stopped')
    .action((images, options) =>
      runClient(io, options, async (session) => (await import('./remove.ts')).removeImages(session, images, options)),
    )
  withExamples(remove, ['flotilla image remove web:1', 'flotilla image remove nginx:1.27 --force'])
}
