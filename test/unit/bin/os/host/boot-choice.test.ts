/** Runs the table that real GRUB passes against the lab's boot loader and the agent's prediction. */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { bootLoader } from '../../../../../bin/lab/boot-loader.ts'
import { bootChoice } from '../../../../../bin/os/host/boot-choice.ts'
import { kernelArgsFile } from '../../../../../bin/os/host/grub-menu.ts'
import { runOrThrow, toolEnv } from '../../../../../lib/os/command.ts'
import { nextSlot } from '../../../../../node-agent/update/rauc/grubenv.ts'
import { BOOT_TABLE, bootResult, grubenvOf } from '../../../../support/boot/boot-table.ts'
import { suiteOf } from '../../../../support/requirements.ts'
import { tempDir } from '../../../../support/temp-dir.ts'

const test = suiteOf('boot choice in the lab', { needs: ['rauc'] })

for (const { name, variables, expected } of BOOT_TABLE) {
  test(`boots ${name}`, async () => {
    const dir = tempDir()
    for (const directory of ['boot', 'slots']) mkdirSync(join(dir, directory))
    const files = { 'boot/grubenv': grubenvOf({ variables }), 'slots/A': '', 'slots/B': '', choice: bootChoice }
    for (const [path, text] of Object.entries(files)) writeFileSync(join(dir, path), text)
    const env = { ...toolEnv, FL_DATA: dir, FL_RUN: dir, FL_SLOTS: join(dir, 'choice') }
    await runOrThrow('/bin/sh', ['-euc', `${bootLoader}\nchoose_release`], { env })
    const read = (path: string) => readFileSync(join(dir, path), 'utf8')
    assert.equal(bootResult(read('cmdline'), read('boot/grubenv')), expected)
    assert.match(expected.args, `rauc.slot=${nextSlot(variables ?? {})}`)
  })
}

test('kernel arguments that GRUB would alter are rejected', () => {
  for (const arg of ['a b', 'a="b"', 'a\\b', 'a\nORDER=B', '--', ''])
    assert.throws(() => kernelArgsFile([arg]), /invalid kernel argument/)
})
test.run()
