// extended, deadline: 180 s
/** Rolling back, stopping and starting a Compose project from its page, in the local and the shared console. The pods are simulated. */
import { writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { gunzipSync, gzipSync } from 'node:zlib'
import type { Browser, Page } from 'playwright-core'
import * as assert from 'uvu/assert'
import { runProjectCommand } from '../../../bin/console/server/compose-session.ts'
import { startConsole } from '../../../bin/console/server/loopback.ts'
import { startSharedConsole } from '../../../bin/console/server/shared.ts'
import { createFileSource } from '../../../bin/console/server/upstream.ts'
import { HISTORY_SECRET } from '../../../crds/kubernetes/compose-labels.ts'
import { Deployment, Pod, Secret } from '../../../crds/kubernetes/index.ts'
import { type ControlPlane, startControlPlane } from '../../support/api/control-plane.ts'
import { openBrowser, visit } from '../../support/clients/browser.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { type SimulatedPods, simulatePods } from '../../support/fakes/simulated-pods.ts'
import { moveToOwnNetwork } from '../../support/lab/own-namespaces.ts'
import { log } from '../../support/log.ts'
import { BUNDLE } from '../../support/processes/product.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'
import { createProject, type DeployedProject } from '../compose/deployed-project.ts'

moveToOwnNetwork()
const test = suiteOf("the console's rollback of a project", { needs: ['chromium', 'compose'] })
const PAGE = join(dirname(BUNDLE), 'console')
let fleet: ControlPlane
let pods: SimulatedPods
let browser: Browser
let project: DeployedProject

test.before(async () => {
  fleet = await startControlPlane()
  pods = simulatePods(fleet.admin)
  browser = await openBrowser()
  project = createProject(fleet, 'shop')
  project.write({ web: { command: '1' } })
  await project.apply(0)
  project.write({ web: { command: '2' }, added: { command: '2' } })
  await project.apply(0)
})

test.after(async () => {
  await browser?.close()
  await pods?.[Symbol.asyncDispose]()
  await fleet?.[Symbol.asyncDispose]()
})

async function readVersions(): Promise<string> {
  const deployments = await project.list('deployments')
  return deployments.map(({ metadata, spec }) => `${metadata.name}=${spec.template.spec.containers[0].args}`).join(' ')
}

/** A start waits for the container, which the simulated pods do not report. */
async function reportRunning(): Promise<void> {
  const scope = { namespace: 'shop' }
  const { metadata } = await until(async () => (await fleet.admin.list(Pod, scope)).items[0], { what: 'the pod' })
  const container = { name: 'web', image: 'web', imageID: '', ready: true, restartCount: 0, state: { running: {} } }
  const body = { status: { containerStatuses: [container] } }
  await fleet.admin.patch(Pod, metadata.name, { ...scope, type: 'merge', subresource: 'status', body })
}

async function preview(page: Page): Promise<void> {
  page.setDefaultTimeout(60_000)
  await page.getByRole('button', { name: 'Roll back project' }).click()
  await page.getByRole('dialog').locator('pre, [role=alert]').waitFor()
  assert.match(await page.getByRole('dialog').innerText(), 'would restart: web')
}

test('a tenant with a bare token rolls back all services, which invalidates an earlier preview', async () => {
  const local = await startConsole({ source: createFileSource([fleet.kubeconfig]), port: 0, page: PAGE })
  const options = { listen: '127.0.0.1:0', origin: undefined, openId: undefined, page: PAGE, log }
  const shared = await startSharedConsole({ ...options, server: fleet, dataDir: fleet.dataDir })
  try {
    const { page: adminPage } = await visit(browser, local.createLink())
    await adminPage.goto(`${local.url}/apps/shop`)
    await preview(adminPage)
    assert.is(await readVersions(), 'added=2 web=2')

    const { stdout } = await runCommand('user create owner --role edit -n shop'.split(' '), fleet)
    const page = await browser.newPage({ ignoreHTTPSErrors: true })
    await page.goto(shared.url)
    await page.locator('input').fill(/token: "?([^\s"]+)/.exec(stdout)?.[1] ?? '')
    await page.keyboard.press('Enter')
    await page.waitForURL('**/apps/shop')
    await preview(page)
    await page.getByRole('button', { name: 'Roll back shop' }).click()
    await page.getByRole('dialog').waitFor({ state: 'detached' })
    assert.is(await readVersions(), 'web=1')
    assert.match((await project.flotilla('history deployment/web')).stdout, /\bowner\b/)

    await adminPage.getByRole('button', { name: 'Roll back shop' }).click()
    await adminPage.getByText('has changed since the preview').waitFor()
  } finally {
    await Promise.all([local.close(), shared.close()])
  }
})

test('a service is stopped and started as by the commands, and a viewer sees neither the button nor a value', async () => {
  project.write({ web: { command: '1', environment: { TOKEN: 'hunter2' } } })
  await project.apply(0)
  const viewer = join(tempDir(), 'kubeconfig')
  writeFileSync(viewer, (await runCommand('user create guest --role view -n shop'.split(' '), fleet)).stdout)
  const open = (path: string) => startConsole({ source: createFileSource([path]), port: 0, page: PAGE })
  const [own, viewed] = [await open(fleet.kubeconfig), await open(viewer)]
  try {
    const { page } = await visit(browser, own.createLink())
    await page.goto(`${own.url}/apps/shop`)
    for (const [title, replicas] of Object.entries({ Stop: 0, Start: 1 })) {
      await page.getByRole('button', { name: title, exact: true }).click()
      await page.getByRole('button', { name: `${title} web` }).click()
      if (replicas > 0) await reportRunning()
      const dialog = page.getByRole('dialog')
      await dialog.waitFor({ state: 'detached' }).catch(async () => assert.unreachable(await dialog.innerText()))
      assert.is((await fleet.admin.get(Deployment, 'web', { namespace: 'shop' })).spec.replicas, replicas)
    }
    const { page: guest } = await visit(browser, viewed.createLink())
    await guest.getByRole('link', { name: 'web', exact: true }).first().click()
    await guest.getByRole('region', { name: 'Variables' }).getByText('(not available)').waitFor()
    assert.is(await guest.getByRole('button', { name: /^(Stop|Show the values)$/ }).count(), 0)
  } finally {
    await Promise.all([own.close(), viewed.close()])
  }
})

test('a record with an object of another namespace is rejected', async () => {
  const secret = await fleet.admin.get(Secret, HISTORY_SECRET, { namespace: 'shop' })
  const history = JSON.parse(gunzipSync(Buffer.from(secret.data?.['v1.json.gz'] ?? '', 'base64')).toString())
  history.previous.objects[0].metadata.namespace = 'default'
  const body = { ...secret, data: { 'v1.json.gz': gzipSync(JSON.stringify(history)).toString('base64') } }
  await fleet.request('PUT', `/api/v1/namespaces/shop/secrets/${HISTORY_SECRET}`, { body })
  assert.match((await project.flotilla('compose -p shop rollback')).stderr, 'cannot belong to the project')
})

test('the console does not plan with an oversized record', async () => {
  const secret = await fleet.admin.get(Secret, HISTORY_SECRET, { namespace: 'shop' })
  const previous = { objects: Array(20_000).fill({ kind: 'Job', metadata: {} }), settings: {}, tasks: [] }
  const data = { 'v1.json.gz': gzipSync(JSON.stringify({ settings: {}, previous })).toString('base64') }
  await fleet.request('PUT', `/api/v1/namespaces/shop/secrets/${HISTORY_SECRET}`, { body: { ...secret, data } })
  const connection = createFileSource([fleet.kubeconfig]).load()
  const preview = runProjectCommand(connection, 'shop', { action: 'preview' }, new AbortController().signal)
  const outcome = await preview.catch((error: Error) => error.message)
  await fleet.admin.patch(Secret, HISTORY_SECRET, { namespace: 'shop', type: 'merge', body: { data: secret.data } })
  assert.match(outcome, 'too large for the console')
})

test.run()
