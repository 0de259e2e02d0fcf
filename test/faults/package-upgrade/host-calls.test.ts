// deadline: 600 s
/** The calls of lib/domain/upgrade, through the agents of this release and of the two before it. */
import * as assert from 'uvu/assert'
import { type Api, openPinnedApi } from '../../../bin/cli/client/api.ts'
import { CONTROLLERS_LEASE } from '../../../crds/group.ts'
import { Lease, Machine } from '../../../crds/index.ts'
import { typedClient } from '../../../lib/client/typed-client.ts'
import { readCheckSettings } from '../../../lib/domain/upgrade/checks.ts'
import type { Attempt } from '../../../lib/domain/upgrade/facts.ts'
import { createHosts, type Hosts } from '../../../lib/domain/upgrade/hosts.ts'
import { type DebianPackage, readPackage } from '../../../lib/os/debian-package.ts'
import { suiteOf } from '../../support/requirements.ts'
import { scenario } from '../../support/scenario.ts'
import { until } from '../../support/until.ts'
import { LEASE, openUpgradeHosts, PACKAGES, type UpgradeHosts, WAIT_TIMEOUT_MS } from './hosts.ts'

const test = suiteOf('host calls of an upgrade', { needs: ['lab', 'etcd', 'mmdebstrap', 'git history'] })
const step = scenario(test)
const INSTALLED = { server: 'current', old: '0.3.0', oldest: '0.2.0' } as const
const STORED = '/var/lib/flotilla-upgrade/packages'
const { signal } = new AbortController()

let hosts: UpgradeHosts
let api: Api
let calls: Hosts
let rebuilt: DebianPackage

const read = (name: string) => readPackage(hosts.path('server', `${PACKAGES}/${name}.deb`), signal)
const inspect = (name: string) => calls.inspect(name, rebuilt.version, signal)

async function start(name: string, id: string, file: DebianPackage, timeoutMs = 120_000): Promise<Attempt> {
  const machine = await typedClient(api).get(Machine, name)
  const settings = await readCheckSettings(
    api,
    { machine, isServer: name === 'server', soakMs: 2_000, timeoutMs },
    signal,
  )
  return calls.start(name, { id, package: file, settings, canRollBack: true }, signal)
}

function waitForResult(name: string, id: string): Promise<Attempt> {
  const readResult = async () => {
    const attempt = await calls.readAttempt(name, id, signal)
    return attempt?.state !== 'running' && attempt
  }
  return until(readResult, { what: `the result of ${id}`, timeoutMs: WAIT_TIMEOUT_MS })
}

test.before(async () => {
  hosts = await openUpgradeHosts()
  await hosts.createAll(Object.keys(INSTALLED), [INSTALLED.old, INSTALLED.oldest])
  for (const [name, file] of Object.entries(INSTALLED)) await hosts.on(name, `apt install ${PACKAGES}/${file}.deb`)
  await hosts.on('server', `flotilla install server ${LEASE}`)
  for (const name of Object.keys(INSTALLED)) await hosts.on(name, await hosts.joinLine('server'))
  // Nothing listens on the first port, so the calls must fail over.
  const servers = [6444, 6443].map((port) => ({ host: hosts.machine('server').address, port, serverName: 'flotilla' }))
  api = openPinnedApi({ kubeconfig: hosts.path('server', '/var/lib/flotilla/kubeconfig') }, {}, servers)
  calls = createHosts(api)
  rebuilt = await read('rebuilt')
})
test.after(async () => {
  await api?.close()
  await hosts?.[Symbol.asyncDispose]()
})

step('a host that apt installed reports the build of its package', async () => {
  for (const [name, file] of Object.entries(INSTALLED)) {
    const { installed, packages, lastAttempt, isBusy } = await inspect(name)
    assert.is(installed?.build, (await read(file)).build, name)
    assert.is.not(installed?.build, rebuilt.build)
    assert.is(installed?.hasController, file === 'current')
    assert.equal([packages, lastAttempt, isBusy], [[], undefined, false])
  }
})

step('only a package with the right digest is stored, and only root can read it', async () => {
  assert.is((await calls.store('oldest', rebuilt, rebuilt.content.subarray(0, 1_000), signal)).state, 'unavailable')
  assert.is(await hosts.on('oldest', `ls -A ${STORED}`), '')
  assert.equal(await calls.store('oldest', rebuilt, rebuilt.content, signal), { state: 'stored' })
  assert.equal((await inspect('oldest')).packages, [rebuilt.sha256])
  assert.is(await hosts.on('oldest', `stat -c '%U %a' ${STORED}`), 'root 700')
})

step('a copy skips holders that are unreachable, empty or corrupt', async () => {
  assert.equal(await calls.copy('old', rebuilt, ['gone', 'server', 'oldest'], signal), { state: 'stored' })
  await hosts.on('oldest', `echo >>${STORED}/${rebuilt.sha256}.deb`)
  assert.equal(await calls.copy('server', rebuilt, ['oldest'], signal), {
    state: 'unavailable',
    message: 'no host could provide the package\noldest: the stored package was corrupt',
  })
  assert.equal(await calls.copy('server', rebuilt, ['oldest', 'old'], signal), { state: 'stored' })
})

step('a host with a full disk refuses the copy, and cannot start without it', async () => {
  await hosts.on('oldest', 'mount -t tmpfs -o size=8m tmpfs /var/lib/flotilla-upgrade')
  assert.match(JSON.stringify(await calls.copy('oldest', rebuilt, ['old'], signal)), /refused.*has 8 MiB free/)
  await hosts.on('oldest', 'umount /var/lib/flotilla-upgrade')
  assert.match(JSON.stringify(await start('oldest', 'first', rebuilt)), /unchanged.*not stored/)
  assert.is(await calls.readAttempt('oldest', 'first', signal), undefined)
})

step('old copies are collected', async () => {
  await hosts.on('oldest', `for age in 1 2 3 4 5; do touch -d "$age days ago" ${STORED}/old-$age.deb; done`)
  await calls.copy('oldest', rebuilt, ['server'], signal)
  assert.equal((await inspect('oldest')).packages, [rebuilt.sha256, 'old-1', 'old-2', 'old-3'])
})

step('an attempt runs once, however often it is started', async () => {
  await Promise.allSettled([start('old', 'first', rebuilt), start('old', 'first', rebuilt)])
  const result = await waitForResult('old', 'first')
  assert.equal(result, { id: 'first', state: 'upgraded', message: '' })
  assert.equal(await start('old', 'first', rebuilt), result)
  assert.equal((await inspect('old')).lastAttempt, result)
  assert.is(await hosts.on('old', "grep -c ' upgrade flotilla' /var/log/dpkg.log"), '1')
})

step('a rebuilt package whose agent runs but never reports is rolled back to the previous build', async () => {
  const broken = await read('rebuilt-agent-hangs')
  await calls.store('old', broken, broken.content, signal)
  await start('old', 'second', broken, 5_000)
  assert.match(JSON.stringify(await waitForResult('old', 'second')), /rolled-back.*the new agent has not reported/)
  assert.is((await inspect('old')).installed?.build, rebuilt.build)
})

step('SIGKILL of a service repeats the health check instead of failing it', async () => {
  await start('server', 'first', rebuilt)
  const waitForCheck = 'until [ -e /var/lib/flotilla-upgrade/work/verdict ]; do sleep 0.1; done'
  await hosts.on('server', `${waitForCheck}; sleep 1; systemctl kill -s KILL flotilla-controllers`)
  assert.equal(await waitForResult('server', 'first'), { id: 'first', state: 'upgraded', message: '' })
})

step('a single server is confirmed only when its new controllers lead', async () => {
  const isLeading = async (): Promise<boolean> => {
    const { spec } = await typedClient(api).get(Lease, CONTROLLERS_LEASE, { namespace: 'default' })
    return spec?.holderIdentity === `server-${await hosts.pids('server', 'flotilla-controllers')}`
  }
  await until(isLeading, { what: 'a leader', timeoutMs: WAIT_TIMEOUT_MS })
  await start('server', 'second', rebuilt)
  assert.is((await waitForResult('server', 'second')).state, 'upgraded')
  assert.ok(await isLeading())
})

step('a purge removes the copies', async () => {
  await hosts.on('old', 'dpkg --purge flotilla && [ ! -e /var/lib/flotilla-upgrade ]')
})

test.run()
