// deadline: 120 s
/** Updates of machines with a real systemd: an unhealthy release, and a reboot for packages. */
import * as assert from 'uvu/assert'
import { Machine } from '../../crds/machine/machine.ts'
import { UpdatePolicy } from '../../crds/update-policy/update-policy.ts'
import { findLabResources } from '../support/lab/traces.ts'
import { flotilla, type Product, startProduct } from '../support/processes/product.ts'
import { suiteOf } from '../support/requirements.ts'
import { until } from '../support/until.ts'

const NAMES = ['m1', 'm2']
const PACKAGE = 'linux-image-9'
const ASK = `echo ${PACKAGE} >/run/reboot-required.pkgs; echo "*** System restart required ***" >/run/reboot-required`
const BLOCK =
  'systemd-run --unit=backup systemd-inhibit --what=shutdown --mode=block --who=backup --why="it runs" sleep infinity'
const USUAL = { soak: '1s', maxUnavailable: 1, strategy: 'coordinated', failureAction: 'halt' } as const

const test = suiteOf('machines that update themselves', { needs: ['lab', 'rauc', 'loop devices'] })
let product: Product

test.before(async () => {
  product = await startProduct(['up', '--machines', String(NAMES.length)])
})
test.after.each(async () => {
  if (product === undefined) return
  for (const { metadata } of (await product.admin.list(UpdatePolicy)).items)
    await product.admin.delete(UpdatePolicy, metadata.name)
})
test.after(async () => {
  if (product === undefined) return // startup failed, which is already reported
  await product.stop()
  assert.equal(await findLabResources(product.dataDir), [])
})

const update = async (name: string) => (await product.admin.get(Machine, name)).status?.update
const policy = async (name: string) => (await product.admin.get(UpdatePolicy, name)).status
const reaches = (name: string, phase: string, staged?: string) =>
  until(
    async () => {
      const said = await update(name)
      return said?.phase === phase && said.staged?.version === staged && said
    },
    { what: `${name} is ${phase} with ${staged ?? 'nothing staged'}`, timeoutMs: 30_000 },
  )

async function inside(name: string, script: string): Promise<string> {
  const { code, stdout, stderr } = await flotilla(['exec', name, '--', 'sh', '-c', script], product)
  assert.is(code, 0, stderr)
  return stdout
}

test('an unhealthy release reaches only one machine, which falls back automatically', async () => {
  const boots = async () =>
    Object.fromEntries(
      (await product.admin.list(Machine)).items.map((each) => [each.metadata.name, each.status?.bootID]),
    )
  const before = await boots()
  await product.admin.create(UpdatePolicy, {
    metadata: { name: 'images' },
    spec: {
      ...USUAL,
      release: { version: '3.0', url: 'http://up.flotilla.internal:8484/3.0.raucb' },
      bootTries: 1,
      healthGates: [{ noFailedUnits: true, timeout: '1s' }],
    },
  })
  const isOver = async () => {
    const status = await policy('images')
    return status?.phase === 'Halted' && status.holders?.length === 0 && status
  }
  const { haltedReason = '' } = await until(isOver, { what: 'the policy is Halted', timeoutMs: 60_000 })
  const [canary = ''] = haltedReason.split(':')
  const spared = NAMES.find((name) => name !== canary) ?? ''
  const fellBack = await update(canary)
  assert.equal([fellBack?.phase, fellBack?.version], ['FellBack', '1.0'])
  const after = await boots()
  assert.is(after[spared], before[spared], `${spared} has not rebooted`)
  const { metadata } = await product.admin.get(Machine, spared)
  assert.is(metadata.annotations, undefined, `${spared} had no reboot lock either`)
  const { stdout } = await flotilla(['update', 'status'], product)
  assert.match(
    stdout,
    `updatepolicy/images Halted: ${canary}: 3.0 was rolled back: 3.0 is unhealthy: failed: flotilla-example.service`,
  )
})

test('a reboot for packages waits for a policy and for shutdown inhibitors', async () => {
  // A machine that has not fallen back, whether or not another test has run.
  const phases = await Promise.all(NAMES.map(async (name) => (await update(name))?.phase))
  const spared = NAMES.find((_, at) => phases[at] !== 'FellBack') ?? ''
  await inside(spared, `rm /etc/rauc/system.conf; ${ASK}; ${BLOCK}`)
  // Without slots, packages are replaced in place. The agent runs this command and exits before it can respond.
  await flotilla(['exec', spared, '--', 'systemctl', 'restart', 'flotilla-agent'], product)
  const before = await reaches(spared, 'Staged', PACKAGE)
  await product.admin.create(UpdatePolicy, { metadata: { name: 'packages' }, spec: USUAL })
  assert.match((await reaches(spared, 'Granted', PACKAGE)).message ?? '', 'backup blocks a shutdown: it runs')
  await inside(spared, 'systemctl stop backup')
  const after = await reaches(spared, 'Confirmed')
  assert.is.not(after.bootID, before.bootID)
  assert.match(
    await inside(spared, 'journalctl --boot=-1 --unit=systemd-logind --no-pager'),
    /will reboot now|is rebooting/,
  )
})

test.run()
