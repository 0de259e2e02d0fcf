/** `flotilla os`: builds, runs, installs and publishes Flotilla OS. */
import { type Command, InvalidArgumentError, Option } from 'commander'
import { CHANNEL_NAME } from '../../crds/update-policy/channel-name.ts'
import { runLocalCommand, withExamples } from '../cli/client/session.ts'
import type { Io } from '../cli/terminal/io.ts'
import { appendFlagValue } from '../cli/terminal/options.ts'
import { defaultKeysDirectory, GIB, keysOption, parseSize } from './options.ts'

export function addOsCommands(program: Command, io: Io): void {
  const os = program.command('os').description('build, run, install and publish Flotilla OS, which updates itself')
  addBuild(os, io)
  addRun(os, io)
  addInstall(os, io)
  addPublishCommand(os, io)
}

function addBuild(os: Command, io: Io): void {
  const command = os
    .command('build')
    .summary('build the disk images and the signed update bundle of a release')
    .description(
      'Builds a minimal Debian 13 with Docker and Flotilla. Writes flotilla-os-VERSION.qcow2, .img, .raucb and .packages.',
    )
    .requiredOption(
      '--version <version>',
      'version of the release, such as 1.0',
      matching(/^\d[\w.+-]{0,62}$/, 'a version that starts with a digit, such as 1.0'),
    )
    .requiredOption('--out <dir>', 'output directory')
    .option('--config <file>', 'YAML file that adds packages, files, units and kernel arguments')
    .addOption(keysOption())
    .option('--bundle-only', 'skip the disk images')
    .addOption(
      new Option('--compression <name>', 'lzo is the fastest and xz the smallest')
        .choices(['gzip', 'lzo', 'xz'])
        .default('gzip'),
    )
    .option('--package <deb>', 'Flotilla package to include (default: this installation)')
    .option('--mirror <url>', "Debian mirror (default: the one in this host's apt sources)", parseMirror)
    .option(
      '--security-mirror <url>',
      "mirror of Debian's security updates (default: this host's, or MIRROR-security)",
      parseMirror,
    )
    .option('--offline', 'use the cached packages without checking for updates')
    .option('--cache <dir>', 'directory for downloads and temporary files (default: ~/.cache/flotilla-os)')
    .action((options) =>
      runLocalCommand(io, async (context) => (await import('./build/build.ts')).buildImage(options, context)),
    )
  withExamples(command, [
    'flotilla os build --version 1.0 --out images',
    'flotilla os build --version 2.0 --out images --config image.yaml --bundle-only',
  ])
}

function addRun(os: Command, io: Io): void {
  const command = os
    .command('run')
    .summary('boot an image in a virtual machine')
    .description(
      'Boots a copy of the image under QEMU, with your SSH public keys for the user core. Ctrl-C shuts the machine down; its disk is kept for the next run.',
    )
    .argument('<image>', 'a .qcow2 or .img file from "flotilla os build"')
    .argument('[qemu-arguments...]', 'passed to QEMU; put -- before them')
    .option('--cloud-config <file>', 'user data: a cloud-config, Ignition or Butane file')
    .option(
      '--name <name>',
      "name of the machine and its disk (default: the image's name)",
      matching(/^[a-z0-9][a-z0-9-]{0,62}$/, 'lowercase letters, digits and hyphens'),
    )
    .option('--reset', "delete the machine's disk and start from the image")
    .addOption(new Option('--memory <size>', 'memory').argParser(parseSize).default(2 * GIB, '2G'))
    .option('--cpus <count>', 'number of CPUs (default: 2 with KVM, otherwise 1)', integerUpTo(255))
    .addOption(new Option('--disk-size <size>', 'size of a new disk').argParser(parseSize).default(20 * GIB, '20G'))
    .option('--uefi', 'boot by UEFI instead of BIOS')
    .option(
      '--ssh-key <file>',
      'public key to authorize; repeatable (default: those of ssh-agent and ~/.ssh)',
      appendFlagValue,
    )
    .option('--ssh-port <port>', 'port on 127.0.0.1 for SSH (default: 2222, or a free one)', integerUpTo(65_535))
    .option('--forward <host:guest>', 'forward a TCP port on 127.0.0.1 to the machine; repeatable', appendForward)
    .addOption(
      new Option('--accel <name>', 'auto uses KVM if a probe boot works, and otherwise emulation (tcg)')
        .choices(['auto', 'kvm', 'tcg'])
        .default('auto'),
    )
    .action((image: string, qemuArguments: string[], options) =>
      runLocalCommand(io, async (context) =>
        (await import('./run/run.ts')).runImage({ ...options, image, qemuArguments }, io, context),
      ),
    )
  withExamples(command, [
    'flotilla os run images/flotilla-os-1.0.qcow2',
    'flotilla os run images/flotilla-os-1.0.qcow2 --cloud-config server.yaml --name server --forward 6443:6443',
  ])
}

function addInstall(os: Command, io: Io): void {
  const command = os
    .command('install')
    .summary('write an image to a disk')
    .description('Erases a disk and writes the image to it. Asks first, and refuses a disk that is in use.')
    .argument('<image>', 'an .img or .qcow2 file from "flotilla os build"')
    .argument('<device>', 'the whole disk, such as /dev/sdb')
    .option('--cloud-config <file>', 'user data for every boot: a cloud-config, Ignition or Butane file')
    .option('-y, --yes', 'do not ask for confirmation')
    .action((image: string, device: string, options) =>
      runLocalCommand(io, async (context) =>
        (await import('./install/install.ts')).installImage({ ...options, image, device }, io, context),
      ),
    )
  withExamples(command, ['sudo flotilla os install images/flotilla-os-1.0.img /dev/sdb --cloud-config web-1.yaml'])
}

function matching(pattern: RegExp, expected: string) {
  return (text: string): string => {
    if (!pattern.test(text)) throw new InvalidArgumentError(`Expected ${expected}.`)
    return text
  }
}

const parseMirror = matching(/^https?:\/\/\S+$/, 'an http:// or https:// URL')

function integerUpTo(max: number) {
  return (text: string): number => {
    if (!/^[1-9]\d*$/.test(text) || Number(text) > max)
      throw new InvalidArgumentError(`Expected a number from 1 to ${max}.`)
    return Number(text)
  }
}

type Forward = Readonly<Record<'host' | 'guest', number>>

function appendForward(text: string, earlier: readonly Forward[] = []): Forward[] {
  const [host = '', guest = ''] = matching(/^\d+:\d+$/, 'two ports, such as 8080:80')(text).split(':')
  return [...earlier, { host: integerUpTo(65_535)(host), guest: integerUpTo(65_535)(guest) }]
}

interface Options {
  readonly channel: string
  readonly to: string
  readonly keys?: string
}

function parseChannel(name: string): string {
  if (CHANNEL_NAME.test(name)) return name
  throw new InvalidArgumentError('Expected up to 63 letters, digits, dots and hyphens, such as stable.')
}

/** `flotilla os publish`. */
function addPublishCommand(os: Command, io: Io): void {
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
      runLocalCommand(io, async ({ env, print, note, signal }) => {
        const { publish } = await import('../cli/update/publish.ts')
        const keysDirectory = keys ?? defaultKeysDirectory(env)
        await print(await publish({ bundle, channel, directory: to, keysDirectory, onProgress: note, signal }))
      }),
    )
  withExamples(command, [
    'flotilla os publish out/flotilla-os-2.0.raucb --channel stable --to /var/www/html/os',
    'flotilla os publish out/flotilla-os-2.1.raucb --channel beta --to ./www --keys ./keys',
  ])
}
