/** Base images from Debian's packages, for tests that run real applications without a registry. */
import * as assert from 'uvu/assert'
import type { UserDocker } from '../compose/compose.ts'
import { type Packages, rootOf, unpack } from '../lab/debian-packages.ts'
import { runProcess } from '../processes/process.ts'
import { tempDir } from '../temp-dir.ts'

const TIMEOUT_MS = 300_000

/** The packages must include busybox. Their installation scripts are not run. */
export async function importDebianImage(user: UserDocker, name: string, parts: readonly Packages[]): Promise<void> {
  for (const packages of parts) unpack(packages)
  const script = `
    name=$1; shift
    for part; do cp -a "$part"/. .; done
    rm -rf usr/share/{doc,man,locale,i18n,perl} usr/lib/file usr/lib/*/{gconv,perl,libLLVM*,libz3*}
    mkdir -p etc && install -d -m 1777 tmp && chmod 755 .
    echo root:x:0:0::/:/bin/sh >etc/passwd && echo root:x:0: >etc/group
    chroot . /bin/busybox --install -s /bin
    tar -c . | docker import --change 'ENV PATH=/usr/sbin:/usr/bin:/bin' - "$name"`
  const argv = ['bash', '-eo', 'pipefail', '-c', script, 'import', name, ...parts.map(rootOf)]
  const { code, stderr } = await runProcess(argv, { cwd: tempDir(), env: user.env, timeoutMs: TIMEOUT_MS })
  assert.is(code, 0, stderr)
}
