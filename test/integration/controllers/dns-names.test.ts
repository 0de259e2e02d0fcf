// deadline: 120 s
/** The dns-name controller against Knot, and the reboots and removals that wait for it. */
import * as assert from 'uvu/assert'
import { DNSName } from '../../../crds/dns/dns-name.ts'
import { REBOOT_REQUEST } from '../../../crds/keys/machines.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { UpdatePolicy } from '../../../crds/update-policy/update-policy.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import { openProvider } from '../../../lib/domain/dns/open.ts'
import { depart } from '../../../node-agent/update/departure.ts'
import { LEAVE_SERVICES_MS } from '../../../node-agent/update/reboot.ts'
import { runCommand, startCommand } from '../../support/clients/cli.ts'
import { log } from '../../support/log.ts'
import { addressOf, PROXY_FAILED, SERVING } from '../../support/objects/proxy-machines.ts'
import { suiteOf } from '../../support/requirements.ts'
import { type Knot, startKnot, TSIG_KEY } from '../acme/knot.ts'
import { startDnsFleet, wait, ZONE } from './dns-fleet.ts'

const test = suiteOf('DNS names', { needs: ['knot'] })
const FOREIGN = '198.51.100.1'
const WWW = `www.${ZONE}`
const APEX_RECORDS = [`@ 3600 A ${addressOf(1)}`, '@ MX 10 mail.elsewhere.test.', '@ TXT "v=spf1 -all"']
const FOREIGN_RECORDS = [`a A ${FOREIGN}`, 'aaaa AAAA 2001:db8::1', 'cname CNAME @']
let knot: Knot

test.before.each(async () => {
  knot = await startKnot({ [ZONE]: [...APEX_RECORDS, ...FOREIGN_RECORDS] })
})

test.after.each(async () => {
  await knot.stop()
})

test('an adopted apex and a wildcard follow the proxies, are never emptied, and outlive their objects', async () => {
  await using fleet = await startDnsFleet(knot, [1, 2])
  const names = [ZONE, `*.${ZONE}`]
  const expect = async (reason: string, machines: number[]): Promise<void> => {
    for (const name of names) await fleet.awaitStatus(name, reason, machines)
    for (const host of [ZONE, WWW]) assert.equal(await knot.a(host), machines.map(addressOf))
  }
  for (const name of names) await fleet.add(name)
  await expect('Published', [1, 2])
  await fleet.edit(ZONE, { ttlSeconds: 30 })
  await expect('Published', [1, 2])
  await fleet.report(1, { conditions: PROXY_FAILED })
  await expect('Published', [2])
  await fleet.report(2, { conditions: PROXY_FAILED })
  await expect('NoHealthyProxy', [2])
  await fleet.report(1, { conditions: SERVING })
  await expect('Published', [1])

  for (const name of names) await fleet.admin.delete(DNSName, name)
  await wait('the deletion', async () => (await fleet.admin.list(DNSName)).items.length === 0)
  assert.equal(await knot.a(ZONE), [addressOf(1)])
  assert.equal([await knot.txt(ZONE), await knot.txt(`_flotilla.${ZONE}`)], [['v=spf1 -all'], []])
})

test('foreign records refuse a name; later ones stay, while drift is repaired and a failed proxy withdrawn', async () => {
  await using fleet = await startDnsFleet(knot, [1, 2])
  const serial = await knot.serial(ZONE)
  for (const label of ['a', 'aaaa', 'cname']) {
    await fleet.add(`${label}.${ZONE}`)
    await fleet.awaitStatus(`${label}.${ZONE}`, 'ForeignRecords', [])
  }
  assert.is(await knot.serial(ZONE), serial)
  await wait('the problem in status', async () => {
    const { stdout } = await runCommand(['status'], { kubeconfig: fleet.kubeconfig })
    return stdout.includes(FOREIGN)
  })

  await fleet.add(WWW)
  await fleet.awaitStatus(WWW, 'Published', [1, 2])
  const zone = { name: ZONE, provider: 'rfc2136', server: knot.address }
  const provider = await openProvider(zone, TSIG_KEY, new AbortController().signal)
  const record = { name: WWW, type: 'A' } as const
  await provider.update({ add: [{ ...record, value: FOREIGN }], remove: [{ ...record, value: addressOf(1) }] })
  await fleet.report(2, { conditions: PROXY_FAILED })
  await fleet.awaitStatus(WWW, 'ForeignRecords', [1])
  assert.equal(await knot.a(WWW), [FOREIGN, addressOf(1)])
})

test('only a takeover moves a name between fleets, and each takeover works once', async () => {
  await using first = await startDnsFleet(knot, [1])
  await using second = await startDnsFleet(knot, [2])
  await first.add(WWW)
  await first.awaitStatus(WWW, 'Published', [1])
  await second.add(WWW)
  const takeOver = async (winner: typeof first, machine: number, loser: typeof first): Promise<void> => {
    const { otherOwnerID } = await winner.awaitStatus(WWW, 'OwnedByAnotherFleet', [])
    await winner.edit(WWW, { takeOverFrom: otherOwnerID })
    await winner.awaitStatus(WWW, 'Published', [machine])
    await loser.edit(WWW, { syncRequest: 'now' })
    await loser.awaitStatus(WWW, 'OwnedByAnotherFleet', [])
    assert.equal(await knot.a(WWW), [addressOf(machine)])
  }
  await takeOver(second, 2, first)
  await takeOver(first, 1, second)

  const serial = await knot.serial(ZONE)
  await second.admin.delete(DNSName, WWW)
  await wait('the deletion', async () => (await second.admin.list(DNSName)).items.length === 0)
  assert.is(await knot.serial(ZONE), serial)
})

/** Node.js may run a timer slightly early. */
const TIMER_TOLERANCE_MS = 5

/** Returns the new expiry of the withdrawn addresses. */
async function shortenWait(admin: ApiClient, name: string, remainingMs: number): Promise<number> {
  const expiry = new Date(Date.now() + remainingMs)
  const { status } = await admin.get(DNSName, name)
  const withdrawn = status?.withdrawn?.map((entry) => ({ ...entry, cachedUntil: expiry.toISOString() }))
  await admin.patch(DNSName, name, { type: 'merge', subresource: 'status', body: { status: { withdrawn } } })
  return expiry.getTime()
}

test('a reboot and a removal wait until the withdrawn address has expired, and why shows it', async () => {
  await using fleet = await startDnsFleet(knot, [1, 2, 3])
  const { admin } = fleet
  const patch = (name: string, body: object) => admin.patch(Machine, name, { type: 'merge', body })
  const awaitExplanation = (name: string) =>
    wait(`why machine/${name}`, async () => {
      const { stdout } = await runCommand(['why', `machine/${name}`], { kubeconfig: fleet.kubeconfig })
      return stdout.includes('for DNS caches to drop')
    })
  const mayReboot = async () => (await admin.get(Machine, 'm2')).spec?.desiredUpdate?.allowReboot === true
  const expireSoon = (): Promise<number> => shortenWait(admin, WWW, 500)
  await fleet.add(WWW, 600)
  await fleet.awaitStatus(WWW, 'Published', [1, 2, 3])

  await patch('m3', { spec: { unschedulable: true, drain: { id: 'first', remove: true } } })
  await awaitExplanation('m3')
  assert.equal(await knot.a(WWW), [1, 2].map(addressOf))
  await expireSoon()
  await wait('the removal', async () => (await admin.list(Machine)).items.length === 2)

  await admin.create(UpdatePolicy, { metadata: { name: 'default' }, spec: {} })
  await fleet.report(2, { update: { phase: 'Staged', engine: 'packages', version: '1' } })
  await patch('m2', { metadata: { annotations: { [REBOOT_REQUEST]: 'first' } } })
  await awaitExplanation('m2')
  assert.equal([await knot.a(WWW), await mayReboot()], [[addressOf(1)], false])
  const expiryMs = await expireSoon()
  await wait('the permission to reboot', mayReboot)
  assert.ok(Date.now() >= expiryMs)
})

test('a drain completes when the withdrawn address has expired, and an uncordon publishes it again', async () => {
  await using fleet = await startDnsFleet(knot, [1, 2])
  const name = `drain.${ZONE}`
  await fleet.add(name, 600)
  await fleet.awaitStatus(name, 'Published', [1, 2])
  const drain = startCommand(['drain', 'm2'], fleet)
  await drain.waitForOutput(/for DNS caches to drop/, { timeoutMs: 30_000 })
  assert.equal(await knot.a(name), [addressOf(1)])
  const expiryMs = await shortenWait(fleet.admin, name, 500)
  assert.is((await drain.ended).code, 0)
  assert.ok(Date.now() >= expiryMs)
  await runCommand(['uncordon', 'm2'], fleet)
  await fleet.awaitStatus(name, 'Published', [1, 2])
})

test('a reboot on the host, as by locksmith, waits until the withdrawn address has expired', async () => {
  await using fleet = await startDnsFleet(knot, [1, 2])
  const name = `host.${ZONE}`
  await fleet.add(name, 600)
  await fleet.awaitStatus(name, 'Published', [1, 2])
  await fleet.report(2, { update: { phase: 'Rebooting' } })
  await fleet.awaitStatus(name, 'Published', [1])
  assert.equal(await knot.a(name), [addressOf(1)])
  const expiryMs = await shortenWait(fleet.admin, name, LEAVE_SERVICES_MS + 1_000)
  const machine = await fleet.admin.get(Machine, 'm2')
  await depart({ client: fleet.admin, machine: () => machine, announce: () => true, log }, AbortSignal.timeout(30_000))
  assert.ok(Date.now() >= expiryMs - TIMER_TOLERANCE_MS)
})

test.run()
