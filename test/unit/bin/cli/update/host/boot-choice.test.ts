/** Runs GRUB's script in a shell, with GRUB's two extra commands, and checks the agent's prediction of the result. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { bootChoice } from '../../../../../../bin/cli/update/host/boot-choice.ts'
import { runOrThrow } from '../../../../../../lib/os/command.ts'
import { nextSlot } from '../../../../../../node-agent/update/rauc/grubenv.ts'
import { suiteOf } from '../../../../../support/requirements.ts'
import { tempDir } from '../../../../../support/temp-dir.ts'

/** Boot order, such as `A B`. Each slot is `OK.tries`: `1.0` is good and untried. */
interface Row {
  readonly is: string
  readonly order?: string
  readonly a: string
  readonly b: string
  readonly more?: Readonly<Record<string, string>>
  readonly boots: string
  /** The try counts of both slots afterwards, if they are written. */
  readonly tries?: string
}

const ROWS: readonly Row[] = [
  { is: 'the first in order', a: '1.0', b: '1.0', boots: 'A', tries: '1 0' },
  { is: 'the first that is good', a: '0.0', b: '1.0', boots: 'B', tries: '0 1' },
  { is: 'an activated slot before the running one', order: 'B A', a: '1.0', b: '1.0', boots: 'B', tries: '0 1' },
  { is: 'a slot on its second try', order: 'B A', a: '1.0', b: '1.1', boots: 'B', tries: '0 2' },
  { is: 'a slot on its last try', order: 'B A', a: '1.0', b: '1.2', boots: 'B', tries: '0 3' },
  { is: 'the other one after three tries', order: 'B A', a: '1.0', b: '1.3', boots: 'A', tries: '1 3' },
  { is: 'a slot with a raised try limit', a: '1.7', b: '1.0', more: { TRIES: '9' }, boots: 'A', tries: '8 0' },
  { is: 'a proven slot regardless of its tries', a: '1.3', b: '1.0', more: { PROVEN: 'A' }, boots: 'A' },
  { is: 'a proven one after a failed one', order: 'B A', a: '1.0', b: '1.3', more: { PROVEN: 'A' }, boots: 'A' },
  { is: 'no proven slot that was marked bad', a: '0.0', b: '1.0', more: { PROVEN: 'A' }, boots: 'B', tries: '0 1' },
  { is: 'the older slot when all tries are used', order: 'B A', a: '1.3', b: '1.3', boots: 'A', tries: '0 0' },
  { is: 'the good slot when its tries are used', order: 'B A', a: '0.0', b: '1.3', boots: 'B', tries: '0 0' },
  { is: 'A when nothing is known', a: '0.0', b: '0.0', boots: 'A', tries: '0 0' },
]

function variablesOf({ order = 'A B', a, b, more = {} }: Row): Record<string, string> {
  const [aOk = '', aTry = ''] = a.split('.')
  const [bOk = '', bTry = ''] = b.split('.')
  return { ORDER: order, A_OK: aOk, A_TRY: aTry, B_OK: bOk, B_TRY: bTry, ...more }
}

async function choose(variables: Readonly<Record<string, string>>): Promise<{ boots: string; tries?: string }> {
  const loaded = Object.entries(variables).map(([name, value]) => `${name}='${value}'`)
  const commands = `load_env() { ${loaded.join('; ')}; }\nsave_env() { SAVED=" $A_TRY $B_TRY"; }\nSAVED=''\n`
  const said = await runOrThrow('/bin/sh', ['-euc', `${commands}${bootChoice}\necho "$BOOT$SAVED"`])
  const [boots = '', ...tries] = said.trim().split(' ')
  return { boots, ...(tries.length > 0 && { tries: tries.join(' ') }) }
}

const test = suiteOf('boot choice', { needs: [] })

for (const row of ROWS) {
  test(`boots ${row.is}`, async () => {
    const variables = variablesOf(row)
    const { boots, tries } = row
    assert.equal(await choose(variables), { boots, ...(tries !== undefined && { tries }) })
    assert.is(nextSlot(variables), boots)
  })
}
test.run()

const grub = suiteOf('boot choice in GRUB', { needs: ['rauc'] })
grub('is a valid GRUB script', async () => {
  const file = join(tempDir(), 'grub.cfg')
  writeFileSync(file, bootChoice)
  await runOrThrow('grub-script-check', [file])
})
grub.run()
