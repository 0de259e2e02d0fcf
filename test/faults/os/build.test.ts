// deadline: 1800 s
/** `flotilla os build` with bad input. It downloads from the host's Debian mirror, into the cache of the VM scenarios. */
import { existsSync, mkdirSync, readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { runProcess, startProcess } from '../../support/processes/process.ts'
import { suiteOf } from '../../support/requirements.ts'
import { mountsBelow, tempDir } from '../../support/temp-dir.ts'
import { HOME, ROOT, STEP } from '../../support/vm/host.ts'

const test = suiteOf('os build with bad input', { needs: ['root', 'namespaces', 'mmdebstrap', 'rauc', 'grub in qemu'] })
const CACHE = join(HOME, '.cache/flotilla-os')

function setUp() {
  const directory = tempDir()
  const out = join(directory, 'out')
  mkdirSync(out)
  const fixed = [
    '--version',
    '1.0',
    '--out',
    out,
    '--keys',
    join(directory, 'keys'),
    '--cache',
    CACHE,
    '--compression',
    'lzo',
  ]
  const command = [process.execPath, join(ROOT, 'dist/flotilla.js'), 'os', 'build', ...fixed]
  const fails = async (argv: readonly string[], expected: string | RegExp, remaining: readonly string[] = []) => {
    const { code, stderr } = await runProcess(argv, STEP)
    assert.match(stderr, expected)
    assert.equal([code, readdirSync(out), existsSync(join(CACHE, 'flotilla-os.work'))], [1, remaining, false])
  }
  return { directory, out, command, fails }
}

test('the build error names an unknown package or an unreachable mirror', async () => {
  const { directory, command, fails } = setUp()
  writeFileSync(join(directory, 'image.yaml'), 'packages: [no-such-package]')
  await fails([...command, '--config', join(directory, 'image.yaml')], 'Debian 13 has no package named no-such-package')
  await fails(
    ['unshare', '--net', ...command, '--mirror', 'http://127.0.0.1:1/debian'],
    'cannot download from the Debian mirror',
  )
})

test('a full disk is reported before the build, or when it fills up', async () => {
  const { out, command, fails } = setUp()
  const onTmpfs = (size: string) => [
    'unshare',
    '--mount',
    'sh',
    '-c',
    `mount -t tmpfs -o size=${size} tmpfs ${out}; "$@"; status=$?; ls -A ${out} >&2; exit $status`,
    'sh',
    ...command,
  ]
  await fails(onTmpfs('50m'), /has 50 MiB free, and the build needs at least .*--out\n$/)
  await fails(onTmpfs('620m'), /because the disk is full.*No space left on device\n(?!.*flotilla-os)/s)
})

test('an interrupted build leaves no image and no mount, a retry works, and another key is then refused', async () => {
  const { directory, out, command, fails } = setUp()
  for (const signal of ['SIGINT', 'SIGKILL'] as const) {
    const build = await startProcess(command)
    await build.waitForLine(/^(?:unpacking|installing)/, STEP)
    await build.stop(signal, STEP)
    assert.equal(readdirSync(out), signal === 'SIGINT' ? [] : ['.flotilla-os.partial'])
    assert.equal(mountsBelow(CACHE), [])
  }
  const { code, stderr } = await runProcess([...command, '--bundle-only'], STEP)
  const results = ['flotilla-os-1.0.packages', 'flotilla-os-1.0.raucb']
  assert.equal([code, readdirSync(out)], [0, results], stderr)
  await fails([...command, '--keys', join(directory, 'empty')], 'was signed with a key that is not in', results)
  await runProcess([...command.slice(0, 2), 'update', 'example', join(directory, 'other'), '2.0'], STEP)
  await fails([...command, '--keys', join(directory, 'other')], 'was signed with a key that is not in', results)
})

test.run()
