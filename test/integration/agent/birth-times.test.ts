// extended
/** A Unit's state keeps its identity with Rust's coreutils, whose `stat` prints birth times in whole seconds. */
import { createHash } from 'node:crypto'
import { statSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { run, runOrThrow, toolEnv } from '../../../lib/os/command.ts'
import { identifyState } from '../../../node-agent/backups/target.ts'
import { addStateGuard } from '../../../node-agent/units/state-guard.ts'
import { type Packages, rootOf, unpack } from '../../support/lab/debian-packages.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'

const RUST_COREUTILS: Packages = { name: 'rust-coreutils', packages: ['rust-coreutils'] }
const RUST_PROGRAM = join(rootOf(RUST_COREUTILS), 'usr/bin/coreutils')
const GNU_STAT = '/usr/bin/stat'
const SECOND_NS = 1_000_000_000n
const HOST = { name: 'm1' }

const test = suiteOf('the birth time of a state directory', { needs: ['root', 'namespaces', 'dpkg'] })

test.before(() => unpack(RUST_COREUTILS))

/** Whether systemd would start a Unit whose state was born at `birthTimeNs`, on a host with this `stat`. */
async function passesGuard(statProgram: string, path: string, birthTimeNs: bigint): Promise<boolean> {
  const file = { name: 'app.service', content: '[Service]\n' }
  const { dropIns = [] } = addStateGuard(file, [{ name: 'app', path, mountPoint: '/', birthTimeNs }])
  const [, script = '', birthTime = ''] =
    /^ExecCondition=\S+ -c '(.+)' \S+ (\S+)$/m.exec(dropIns[0]?.content ?? '') ?? []
  assert.ok(script, 'the drop-in has a condition')
  const withStat = ['--mount', '--', 'sh', '-c', `mount --bind "$0" ${GNU_STAT} && exec "$@"`, statProgram]
  const { code, stderr } = await run('unshare', [
    ...withStat,
    'sh',
    '-c',
    script.replaceAll('%%', '%'),
    path,
    birthTime,
  ])
  assert.is(stderr, '')
  return code === 0
}

for (const [name, statProgram] of Object.entries({ GNU: GNU_STAT, Rust: RUST_PROGRAM })) {
  test(`with ${name} coreutils, a Unit starts on its own empty directory, but not on a recreated one`, async () => {
    const path = tempDir()
    const { birthtimeNs } = statSync(path, { bigint: true })
    assert.ok(await passesGuard(statProgram, path, birthtimeNs), 'its own directory')
    assert.not.ok(await passesGuard(statProgram, path, birthtimeNs - SECOND_NS), 'a recreated directory')
  })
}

test('with Rust coreutils, backups continue the series that release 0.5.0 began with GNU coreutils', async () => {
  // /proc has no birth time.
  const directories = ['/proc', tempDir(), tempDir()].toSorted()
  const identities = await runOrThrow(GNU_STAT, ['--format', '%i %.9W', ...directories])
  const earlierSeries = createHash('sha256').update(`m1\n${identities}`).digest('hex').slice(0, 32)

  const programs = tempDir()
  symlinkSync(RUST_PROGRAM, join(programs, 'stat'))
  const { PATH } = toolEnv
  toolEnv.PATH = `${programs}:${PATH}`
  try {
    assert.is(await identifyState(directories.toReversed(), HOST), earlierSeries)
  } finally {
    toolEnv.PATH = PATH
  }
})

test.run()
