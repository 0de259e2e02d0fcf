import { mkdirSync, readFileSync, readlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { bootUnits } from '../../../../../../bin/cli/update/host/boot-units.ts'
import { hostFiles, initHost } from '../../../../../../bin/cli/update/host/init.ts'
import { run, runOrThrow } from '../../../../../../lib/os/command.ts'
import { suiteOf } from '../../../../../support/requirements.ts'
import { tempDir } from '../../../../../support/temp-dir.ts'

const test = suiteOf('update init', { needs: [] })

async function init(dir: string): Promise<string[]> {
  const said: string[] = []
  await initHost({ dir, compatible: 'edge' }, async (text) => void said.push(text))
  return said
}

test('writes missing files and keeps modified ones', async () => {
  const dir = tempDir()
  mkdirSync(join(dir, 'etc/rauc'), { recursive: true })
  writeFileSync(join(dir, 'etc/rauc/system.conf'), 'my own')
  const said = await init(dir)
  assert.ok(said[0]?.endsWith('/etc/rauc/system.conf kept, but differs from the default'), said[0])
  assert.is(readFileSync(join(dir, 'etc/rauc/system.conf'), 'utf8'), 'my own')
  assert.is(
    readlinkSync(join(dir, 'etc/systemd/system/timers.target.wants/flotilla-trial.timer')),
    '../flotilla-trial.timer',
  )
  assert.equal(
    (await init(dir)).slice(1, -1).filter((line) => !line.endsWith(' unchanged')),
    [],
  )
})

test('a boot without an agent is aborted only while the slot is on trial', async () => {
  const dir = tempDir()
  const [cmdline, grubenv] = [join(dir, 'cmdline'), join(dir, 'grubenv')]
  const { content = '' } = bootUnits.find(({ name }) => name === 'flotilla-trial.service') ?? {}
  const condition = /^ExecCondition=\/bin\/sh -c '(.+)'$/m.exec(content)?.[1] ?? 'exit 9'
  const script = condition.replaceAll('$$', '$').replace('/proc/cmdline', cmdline).replace('/boot/grubenv', grubenv)
  writeFileSync(cmdline, 'root=PARTLABEL=system-b ro panic=10 rauc.slot=B quiet\n')
  const codes: number[] = []
  for (const tries of ['A_TRY=3\nB_TRY=0', 'A_TRY=0\nB_TRY=1', 'A_TRY=0']) {
    writeFileSync(grubenv, `# GRUB Environment Block\n${tries}\n####`)
    codes.push((await run('/bin/sh', ['-c', script])).code)
  }
  assert.equal(codes, [1, 0, 1])
})
test.run()

const tools = suiteOf('files of update init', { needs: ['rauc', 'systemd'] })

tools('are accepted by GRUB and systemd', async () => {
  const dir = tempDir()
  await init(dir)
  await runOrThrow('grub-script-check', [join(dir, 'boot/grub/custom.cfg')])
  const units = [...hostFiles('edge').keys()]
    .filter((path) => /flotilla-trial/.test(path))
    .map((path) => join(dir, path))
  assert.is(await runOrThrow('systemd-analyze', ['verify', '--man=no', ...units]), '')
})
tools.run()
