// deadline: 300 s
/** The package and the archive start on a minimal Debian, whichever Node.js built them. */
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { delimiter, dirname, join, resolve } from 'node:path'
import * as assert from 'uvu/assert'
import { type Finished, runProcess, startProcess } from '../../support/processes/process.ts'
import { type NodeBuild, nodePath, suiteOf } from '../../support/requirements.ts'
import { removeTempDirs, tempDir } from '../../support/temp-dir.ts'

const ROOT = resolve(import.meta.dirname, '../../..')
const BUILDS: readonly NodeBuild[] = ['26-official', '26', '24', '22', '20']
const TIMEOUT_MS = 120_000

/** Runs the script $2 in a writable layer over the tree $0, with the directory $1 as /mnt. */
const ENTER_TREE = `mkdir lower upper work root
mount --bind "$0" lower
mount -t overlay -o lowerdir=lower,upperdir=upper,workdir=work overlay root
mount -t proc proc root/proc
mount --bind "$1" root/mnt
ip link set lo up
exec chroot root env -i PATH=/usr/sbin:/usr/bin sh -ec "$2"`

/** The archive's services run its Node.js without the launcher. The server's store loads the native addon. */
const INSTALL_AND_START = `tar -xzf /mnt/*.tar.gz -C /opt
/opt/flotilla/flotilla --version
echo "the archive has $(/opt/flotilla/node --version)"
rm -r /opt/flotilla
dpkg --install /mnt/*.deb
flotilla get --help >/dev/null
exec flotilla server --listen 127.0.0.1:6443`

const test = suiteOf('a package on a minimal Debian', {
  needs: ['root', 'namespaces', 'iproute2', 'dpkg', 'mmdebstrap', ...BUILDS.map((build) => `node ${build}` as const)],
})
let debianTree: string

/** Runs the packaging scripts on `build`, which they also embed unless `args` name another Node.js. */
function buildPackage(build: NodeBuild, out: string, args: readonly string[] = []): Promise<Finished> {
  const path = [dirname(nodePath(build)), process.env.PATH].join(delimiter)
  const env = { PATH: path, PACKAGE_NODE: undefined, NODE_LICENSE: join(ROOT, 'LICENSE'), FAST: '1', OUT: out }
  return runProcess(['bash', 'bin/scripts/package.sh', ...args], { cwd: ROOT, env, timeoutMs: TIMEOUT_MS })
}

/** Copies an ELF file, so that it needs libunknown.so in place of libstdc++. */
function copyWithUnknownLibrary(source: string, target: string): void {
  const elf = readFileSync(source)
  elf.write('libunknown.so\0', elf.indexOf('libstdc++.so.6\0'))
  mkdirSync(dirname(target), { recursive: true })
  writeFileSync(target, elf, { mode: 0o755 })
}

test.before(async () => {
  const script = join(ROOT, 'test/support/lab/debian-tree.sh')
  const { code, stdout, stderr } = await runProcess([script], { timeoutMs: TIMEOUT_MS })
  assert.is(code, 0, stderr)
  debianTree = stdout.trim()
})

test.after.each(removeTempDirs)

test('the minimal Debian has no libatomic', async () => {
  const { stdout } = await runProcess(['chroot', debianTree, '/sbin/ldconfig', '--print-cache'])
  assert.match(stdout, 'libc.so.6')
  assert.not.match(stdout, 'libatomic')
})

for (const build of BUILDS) {
  test(`the archive and the package of Node.js ${build} start`, async () => {
    const out = tempDir()
    const { code, stderr } = await buildPackage(build, out)
    assert.is(code, 0, stderr)

    const argv = ['unshare', '--mount', '--net', '--', 'sh', '-ec', ENTER_TREE, debianTree, out, INSTALL_AND_START]
    await using server = await startProcess(argv, { cwd: tempDir() })
    const [, major] = await server.waitForLine(/^the archive has v(\d+)/, { timeoutMs: TIMEOUT_MS })
    assert.is(Number(major), Number.parseInt(build, 10))
    await server.waitForLine(/^ready: kubeconfig/, { timeoutMs: TIMEOUT_MS })
  })
}

test('nothing is built if Node.js needs a library that is neither included nor declared', async () => {
  const out = tempDir()
  const node = join(tempDir(), 'bin/node')
  copyWithUnknownLibrary(nodePath('26-official'), node)
  const { code, stderr } = await buildPackage('24', out, ['--node', node])
  assert.match(stderr, 'error: node needs libunknown.so, which the package neither includes nor depends on')
  assert.is(code, 1)
  assert.equal(readdirSync(out), [])
})

for (const path of ['prebuilds/linux-x64/addon.node', 'lib/libprivate.so.1']) {
  test(`the same check covers ${path}`, async () => {
    const directory = tempDir()
    copyWithUnknownLibrary(join(ROOT, 'prebuilds/linux-x64/node.napi.glibc.node'), join(directory, path))
    const check = join(ROOT, 'bin/scripts/check-libraries.mjs')
    const { code, stderr } = await runProcess([process.execPath, check, directory, 'libc6 (>= 2.34), libstdc++6'])
    assert.match(stderr, `error: ${path} needs libunknown.so`)
    assert.is(code, 1)
  })
}

test.run()
