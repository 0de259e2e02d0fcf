// deadline: 180 s
/** Common console tasks in a real browser against real machines, and an accessibility check of every view. */
import { writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import type { Browser, Page } from 'playwright-core'
import * as assert from 'uvu/assert'
import { Unit } from '../../crds/unit/unit.ts'
import { UpdatePolicy } from '../../crds/update-policy/update-policy.ts'
import { findViolations, openBrowser, type Visit, visit } from '../support/clients/browser.ts'
import { moveToOwnNetwork } from '../support/lab/own-namespaces.ts'
import { flotilla, type Product, startProduct } from '../support/processes/product.ts'
import { suiteOf } from '../support/requirements.ts'
import { until } from '../support/until.ts'

moveToOwnNetwork()
const test = suiteOf('console tasks', { needs: ['lab', 'chromium'] })
let product: Product
let browser: Browser
let opened: Visit
let page: Page

const COUNTS = '[Service]\nExecStart=/bin/sh -c \'n=0; while sleep 0.2; do n=$((n + 1)); echo "count $n"; done\'\n'
/** Fails until /run/room exists. */
const FAILS = `[Service]
ExecStart=/bin/sh -c 'test -e /run/room || { echo "bind: address in use" >&2; exit 1; }; exec sleep infinity'
`

test.before(async () => {
  product = await startProduct(['up', '--machines', '3'])
  const make = (name: string, spec: Partial<Unit['spec']>) =>
    product.admin.create(Unit, { metadata: { name }, spec: { content: '', ...spec } })
  await make('broken.service', { content: FAILS })
  await make('mover.service', { content: COUNTS })
  await make('web@.service', { content: COUNTS, replicas: 3 })
  browser = await openBrowser()
  opened = await visit(browser, await newLink())
  page = opened.page
})

test.after(async () => {
  await browser?.close()
  await product?.stop()
})

async function newLink(): Promise<string> {
  const { stdout, stderr } = await flotilla(['console'], product)
  return /^console: (\S+)/m.exec(stdout)?.[1] ?? stdout + stderr
}

async function see(text: string | RegExp, within = page.locator('main')): Promise<void> {
  await within.getByText(text).first().waitFor()
}

async function press(name: string | RegExp): Promise<void> {
  await page.getByRole('button', { name }).first().click()
}

const confirm = (action: string) => page.getByRole('dialog').getByRole('button', { name: action }).click()

const PICTURES = process.env.FLOTILLA_PICTURES

/** Set FLOTILLA_PICTURES=docs/images to regenerate the screenshots of docs/operations/console.md. */
async function saveScreenshot(name: string): Promise<void> {
  if (PICTURES) await page.screenshot({ path: resolve(import.meta.dirname, '../..', PICTURES, `${name}.png`) })
}

const open = (path: string, tab = page) => tab.goto(new URL(path, page.url()).href)

async function command(...args: readonly string[]): Promise<string> {
  const { code, stdout, stderr } = await flotilla(args, product)
  assert.is(code, 0, stdout + stderr)
  return stdout
}

const machineOf = async (unit: string) => (await product.admin.get(Unit, unit)).status?.machineName ?? ''

test('the overview shows a failed unit and links to its log', async () => {
  await open('/')
  const line = page.getByRole('listitem').filter({ hasText: 'broken.service' }).first()
  await see(/broken\.service .*failed/, line)
  await see(/address in use/, line)
  const card = page.getByRole('article', { name: await machineOf('broken.service') })
  await card.getByRole('link', { name: /broken\.service.*failed/ }).waitFor()
  await card.getByRole('img', { name: /^Memory: \d+ % used/ }).waitFor({ timeout: 40_000 })
  await saveScreenshot('overview')
  await line.getByRole('link', { name: /Log/ }).click()
  await see(/bind: address in use/, page.getByRole('region', { name: 'Log of broken.service' }))
})

test('a failed unit can be restarted', async () => {
  // On every machine, because a later drain may move the unit.
  for (const machine of ['m1', 'm2', 'm3']) await command('exec', machine, '--', 'touch', '/run/room')
  await press('Restart')
  await confirm('Restart broken.service')
  await see('running')
  await page.getByRole('link', { name: 'Overview' }).click()
  await see(/admin restarted Unit broken\.service/)
})

test('the restart of a set completes after its page is closed', async () => {
  const readPid = async () => (await product.admin.get(Unit, 'web@3.service')).status?.systemd?.mainPID
  const readPhase = async () => (await product.admin.get(Unit, 'web@.service')).status?.restart?.phase
  const before = await until(readPid, { what: 'the last instance runs' })
  await open('/units/web@.service')
  await press('Restart')
  await confirm('Restart web@.service')
  await until(readPhase, { what: 'the request is recorded' })
  await open('/')
  await until(async () => (await readPhase()) === 'Complete', { what: 'the restart completes', timeoutMs: 60_000 })
  assert.is.not(await readPid(), before)
})

test('a log follows its unit to another machine during a drain', async () => {
  const from = await machineOf('mover.service')
  const log = await page.context().newPage()
  await log.setViewportSize({ width: 1280, height: 2_400 })
  await open('/units/mover.service', log)
  const lines = log.getByRole('region', { name: 'Log of mover.service' })
  await see(/count \d/, lines)
  await open(`/machines/${from}`)
  await press('Drain')
  await confirm(`Drain ${from}`)
  await see(/empty/i)
  assert.is.not(await machineOf('mover.service'), from)
  await see(new RegExp(`${await machineOf('mover.service')}.*count \\d\\d`), lines)
  assert.equal(gaps(await lines.innerText()), [])
  await log.close()
})

/** Returns the lines whose count does not follow the previous one from the same machine. */
function gaps(text: string): string[] {
  const last = new Map<string, number>()
  return [...text.matchAll(/(m\d)\s+count (\d+)/g)].flatMap(([line, machine = '', count]) => {
    const before = last.get(machine)
    last.set(machine, Number(count))
    return before === undefined || Number(count) === before + 1 ? [] : [line]
  })
}

test('scaling a replicated unit previews where the new instances will run', async () => {
  await open('/units/web@.service')
  await press('Scale')
  const dialog = page.getByRole('dialog')
  await dialog.getByRole('spinbutton').fill('5')
  await see(/would start .*web@5\.service on m\d/, dialog)
  await confirm('Scale web@.service')
  await see(/5 of 5 instances run/)
  await saveScreenshot('unit')
})

test('an invalid edit is marked at its line, keeps the text and is not saved', async () => {
  await open('/edit/units.flotilla.dev/mover.service')
  const text = page.getByRole('textbox', { name: 'Unit mover.service' })
  await text.waitFor()
  const { generation } = (await product.admin.get(Unit, 'mover.service')).metadata
  const mistaken = (await text.inputValue()).replace('desiredState: launched', 'desiredState: lunched')
  await text.fill(mistaken)
  await press('Preview changes')
  await see(/line \d+/)
  await saveScreenshot('edit')
  await see(/lunched/)
  assert.is(await text.inputValue(), mistaken)
  assert.is((await product.admin.get(Unit, 'mover.service')).metadata.generation, generation)
  page.once('dialog', (leaving) => void leaving.accept())
})

test('the overview shows who stopped a unit', async () => {
  const kubeconfig = join(product.dataDir, 'bob.kubeconfig')
  writeFileSync(kubeconfig, await command('user', 'create', 'bob', '--role', 'edit'))
  const { code, stderr } = await flotilla(['stop', 'mover.service'], { kubeconfig })
  assert.is(code, 0, stderr)
  await open('/')
  await see(/bob stopped Unit mover\.service/)
})

test('undo starts a stopped unit again', async () => {
  await command('stop', 'broken.service')
  await open('/units/broken.service?show=history')
  await press('Undo')
  await see(/spec\.desiredState/, page.getByRole('dialog'))
  await confirm('Restore revision')
  await see(/Restored revision \d/)
  await page.getByRole('link', { name: 'Summary' }).click()
  await see(/running/, page.getByRole('region', { name: 'Why' }))
})

test('an unschedulable unit is fixed with the label that the overview suggests', async () => {
  const content = `${COUNTS}[X-Fleet]\nMachineMetadata=disk=ssd\n`
  await product.admin.create(Unit, { metadata: { name: 'db.service' }, spec: { content } })
  await open('/')
  await page
    .getByRole('region', { name: 'Problems' })
    .getByRole('button', { name: /^Label m\d/ })
    .click()
  await confirm('Label')
  await until(() => machineOf('db.service'), { what: 'the unit is scheduled' })
})

test("a machine's page shows its resource usage and its workloads", async () => {
  await open(`/machines/${await machineOf('broken.service')}`)
  await see('broken.service', page.getByRole('region', { name: 'Workloads' }))
  await see(/broken\.service from m\d to m\d/, page.getByRole('region', { name: 'If this machine fails' }))
  await page
    .getByRole('img', { name: /^Memory/ })
    .locator('canvas')
    .waitFor()
  await saveScreenshot('machine')
})

test('an update can be halted', async () => {
  await product.admin.create(UpdatePolicy, { metadata: { name: 'os' }, spec: {} })
  await open('/updates')
  await press('Halt')
  await confirm('Halt os')
  await see(/halted by me/i)
  assert.is((await product.admin.get(UpdatePolicy, 'os')).spec.paused, true)
})

test('a terminal opens a shell, which exits when the user leaves', async () => {
  await open('/machines/m2')
  await page.getByRole('link', { name: 'Terminal' }).click()
  await page.getByText('Connected').waitFor()
  await page.keyboard.type('id; sleep 4242\n')
  await page.getByText('uid=0(root)').first().waitFor()
  await page.getByRole('link', { name: 'Back to m2' }).click()
  const sleepers = () => flotilla(['exec', 'm2', '--', 'pgrep', '-x', 'sleep', '-a'], product)
  await until(async () => !(await sleepers()).stdout.includes('4242'), { what: 'the shell has ended' })
})

test('the network view finds the listener on a port', async () => {
  const content = '[Service]\nExecStart=/bin/busybox nc -ll -p 8090 -e /bin/true\n'
  await product.admin.create(Unit, { metadata: { name: 'door.service' }, spec: { content } })
  const listens = async () => (await product.admin.get(Unit, 'door.service')).status?.listens
  await until(listens, { what: 'its port is reported', timeoutMs: 60_000 })
  await open('/network?port=8090')
  await page.getByRole('listitem').filter({ hasText: 'door.service' }).waitFor()
  await open('/network?port=8091')
  await see(/No machine, unit, pod or Service/)
})

const VIEWS = [
  ...['/', '/machines', '/machines/m1', '/units', '/units/web@.service', '/pods', '/updates', '/updates/os'],
  ...[
    '/network',
    '/search?q=web',
    '/edit/units.flotilla.dev/web@.service',
    '/new',
    '/keyboard',
    '/terminal/machine/m1',
  ],
]

test('no view has serious accessibility violations', async () => {
  const found: string[] = []
  for (const path of VIEWS) {
    await page.goto(new URL(path, page.url()).href)
    await page.getByRole('heading', { level: 1 }).waitFor()
    found.push(...(await findViolations(page)))
  }
  assert.equal(found, [])
  assert.equal(opened.complaints, [])
})

test.run()
