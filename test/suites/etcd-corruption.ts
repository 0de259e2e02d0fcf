/** A bit flips in the database of a managed etcd member. The members run in this process, without servers. */
import { rejects } from 'node:assert/strict'
import { open, rm } from 'node:fs/promises'
import { join } from 'node:path'
import pino from 'pino'
import * as assert from 'uvu/assert'
import { type ManagedEtcd, startManagedEtcd } from '../../api-server/managed-etcd/index.ts'
import { startMemberCopy } from '../../api-server/managed-etcd/offline.ts'
import type { BootstrapMode } from '../../api-server/managed-etcd/start.ts'
import { Endpoints } from '../../api-server/store/etcd/endpoints.ts'
import { openEtcdStore } from '../../api-server/store/etcd/etcd.ts'
import type { EtcdResponse } from '../../api-server/store/etcd/messages.ts'
import type { Condition, MemberReport } from '../../lib/domain/server-api/control-plane.ts'
import { suiteOf } from '../support/requirements.ts'
import { tempDir } from '../support/temp-dir.ts'
import { until, untilMatches } from '../support/until.ts'
import { within } from '../support/within.ts'

const log = pino({ level: process.env.TEST_LOG ?? 'silent' })
const LISTEN = { client: '127.0.0.1:0', peer: '127.0.0.1:0' }
const VALUE = 'ACCOUNT-1000'
const DAMAGED = /is damaged \(it differs from the data of the other members\)/
const CHANGED = /is damaged \(it no longer matches its own earlier hash\).*restore.*delete /
const SLOW = { timeoutMs: 30_000 }
const RAISE_CORRUPT_ALARM = { action: 1, memberID: '1', alarm: 2 }
const CHURN = { comparisons: 20, keys: 7, writesPerCompaction: 25 }

class TestMember {
  readonly dataDir = tempDir()
  readonly #binary: string
  #running: ManagedEtcd | undefined
  #endpoints: Endpoints | undefined

  constructor(binary: string) {
    this.#binary = binary
  }

  get running(): ManagedEtcd {
    assert.ok(this.#running, 'the member is stopped')
    return this.#running
  }

  async start(bootstrapMode?: BootstrapMode, logger = log): Promise<void> {
    const options = { dataDir: this.dataDir, binary: this.#binary, listen: LISTEN, bootstrapMode, log: logger }
    this.#running = await startManagedEtcd(options, new AbortController().signal)
  }

  async stop(): Promise<void> {
    this.#endpoints?.close()
    await this.#running?.stop()
    this.#endpoints = undefined
    this.#running = undefined
  }

  call(method: `${'KV' | 'Maintenance'}.${string}`, request: object): Promise<EtcdResponse> {
    const { endpoints, tls = {} } = this.running.etcd
    const timeouts = { attemptMs: 10_000, callMs: 60_000 }
    this.#endpoints ??= new Endpoints({ urls: endpoints.slice(0, 1), tls, timeouts })
    return this.#endpoints.call(method, request, { isIdempotent: true })
  }

  put(key: string, value: string): Promise<EtcdResponse> {
    return this.call('KV.Txn', { success: [{ request_put: { key: Buffer.from(key), value: Buffer.from(value) } }] })
  }

  async compare(): Promise<Condition | undefined> {
    const { conditions } = (await this.running.controlPlane.members({ compare: true })) as { conditions: Condition[] }
    return conditions.find(({ type }) => type === 'Consistent')
  }

  async isLeader(): Promise<boolean> {
    const { members } = (await this.running.controlPlane.members()) as { members: MemberReport[] }
    return members.some(({ name, role }) => name === this.running.servers.own && role === 'leader')
  }

  /** Writes in place, because a running etcd has mapped the file. */
  async flipBit(): Promise<void> {
    await using file = await open(join(this.dataDir, 'etcd/member/snap/db'), 'r+')
    const content = await file.readFile()
    assert.ok(content.includes(VALUE))
    for (let at = content.indexOf(VALUE); at >= 0; at = content.indexOf(VALUE, at + 1))
      await file.write('ACCOUNT-9000', at)
  }
}

type Trio = readonly [TestMember, TestMember, TestMember]
type Binaries = readonly [string, string, string]

async function withMembers(binaries: Binaries, work: (members: Trio) => Promise<void>): Promise<void> {
  const members: Trio = [new TestMember(binaries[0]), new TestMember(binaries[1]), new TestMember(binaries[2])]
  const [first, ...others] = members
  try {
    await first.start({ do: 'init' })
    await first.put('payee', VALUE)
    for (const other of others) await other.start({ do: 'join', fetch: () => first.running.controlPlane.credentials() })
    await untilCompared(first, /all members have the same data/)
    // Commits the database files, so that they contain the value.
    for (const member of members) await member.call('Maintenance.Defragment', {})
    await work(members)
  } finally {
    await Promise.all(members.map((member) => member.stop()))
  }
}

async function untilCompared(member: TestMember, expected: RegExp): Promise<void> {
  await untilMatches(async () => (await member.compare())?.message ?? '', expected, SLOW)
}

async function survivesMaintenance([first, second, third]: Trio): Promise<void> {
  let isComparing = true
  const churn = async (): Promise<void> => {
    for (let count = 1; isComparing; count++) {
      await first.put(`key-${count % CHURN.keys}`, String(count))
      const deletion = { request_delete_range: { key: Buffer.from(`key-${(count * 3) % CHURN.keys}`) } }
      const { header } = await first.call('KV.Txn', { success: [deletion] })
      if (count % CHURN.writesPerCompaction === 0) await first.call('KV.Compact', { revision: header?.revision })
    }
  }
  const compare = async (): Promise<void> => {
    for (let count = 0; count < CHURN.comparisons; count++) assert.is.not((await second.compare())?.status, 'False')
  }
  const maintain = async (): Promise<void> => {
    await second.call('Maintenance.Defragment', {})
    await third.stop()
    await third.start()
  }
  const stopChurn = (): void => {
    isComparing = false
  }
  await Promise.all([churn(), Promise.all([compare(), maintain()]).then(compare).finally(stopChurn)])
  const { header } = await first.put('last', '')
  await first.call('KV.Compact', { revision: header?.revision })
  await untilCompared(first, /all members have the same data/)
}

async function isolatesLeader(members: Trio): Promise<void> {
  const findLeader = async (): Promise<TestMember | undefined> => {
    const leads = await Promise.all(members.map((member) => member.isLeader()))
    return members[leads.indexOf(true)]
  }
  const leader = await until(findLeader, { what: 'a leader', ...SLOW })
  const other = leader === members[0] ? members[1] : members[0]
  await leader.flipBit()
  await other.call('Maintenance.Alarm', RAISE_CORRUPT_ALARM)
  assert.match((await within(SLOW.timeoutMs, leader.running.failed, 'the verdict')).message, DAMAGED)
  await until(() => other.put('after', 'alarm'), { what: 'a write', ...SLOW })
  await leader.stop()
  await rejects(leader.start(), DAMAGED)
  await rejects(startMemberCopy({ dataDir: leader.dataDir, log }, new AbortController().signal), /back up another/)
}

async function rejectsAtStart([first, second]: Trio): Promise<void> {
  await first.stop()
  await first.flipBit()
  await rejects(first.start(), DAMAGED)
  await second.put('after', 'start')
}

async function waitsForMajority(members: Trio): Promise<void> {
  const [damaged, intact, late] = members
  await late.stop()
  await damaged.flipBit()
  await untilCompared(intact, /no majority shows which is damaged: start the other servers/)
  await using store = await openEtcdStore(intact.running.etcd)
  await rejects(store.readAll(), /cannot copy the store/)
  await rejects(intact.running.controlPlane.credentials(), /cannot copy the store/)
  await late.start()
  assert.match((await within(SLOW.timeoutMs, damaged.running.failed, 'the verdict')).message, DAMAGED)
  await untilCompared(intact, /the 2 members that were compared have the same data/)
  await store.readAll()
}

async function delaysDisputedStart(members: Trio): Promise<void> {
  const [damaged, intact, late] = members
  await Promise.all(members.map((member) => member.stop()))
  await damaged.flipBit()
  const errors: string[] = []
  const logger = pino({ level: 'error' }, { write: (line) => void errors.push(line) })
  const startLate = async (): Promise<void> => {
    await untilMatches(async () => errors.join(), /no majority shows which is damaged/, SLOW)
    await late.start()
  }
  await Promise.all([rejects(damaged.start(), DAMAGED), intact.start(undefined, logger), startLate()])
}

async function withSingleMember(
  [, , binary]: Binaries,
  work: (member: TestMember, binary: string) => Promise<void>,
): Promise<void> {
  const member = new TestMember(binary)
  try {
    await member.start({ do: 'init' })
    await member.put('payee', VALUE)
    await work(member, binary)
  } finally {
    await member.stop()
  }
}

async function rejectsSingleAtStart(member: TestMember, binary: string): Promise<void> {
  const { dataDir } = member
  await member.stop()
  await member.flipBit()
  for (const _ of [1, 2]) {
    await rejects(startMemberCopy({ dataDir, binary, log }, new AbortController().signal), CHANGED)
    await rejects(member.start(), CHANGED)
  }
  await rm(join(dataDir, 'etcd/damaged'))
  await member.start()
}

async function stopsSingleAtBackup(member: TestMember): Promise<void> {
  const checkForBackup = async (): Promise<void> => member.running.etcd.beforeReadAll?.()
  for (let count = 0; count < CHURN.comparisons; count++) {
    await member.put(`key-${count % CHURN.keys}`, String(count))
    const deletion = { request_delete_range: { key: Buffer.from(`key-${(count * 3) % CHURN.keys}`) } }
    const { header } = await member.call('KV.Txn', { success: [deletion] })
    await checkForBackup()
    if (count % 3 === 0) await member.call('KV.Compact', { revision: header?.revision })
    await checkForBackup()
  }
  await member.stop()
  await member.start()
  await member.call('Maintenance.Defragment', {})
  await checkForBackup()
  await member.flipBit()
  await member.put('later', '')
  await rejects(checkForBackup(), /is damaged/)
  assert.match((await member.running.failed).message, CHANGED)
}

/** `binaries` is called in each test. With `isFull`, the suite also has the slow cases. */
export function etcdCorruptionSuite(name: string, binaries: () => Binaries, { isFull = false } = {}): void {
  const test = suiteOf(`managed etcd: corruption (${name})`, { needs: ['etcd'] })
  test('a damaged member does not start', () => withMembers(binaries(), rejectsAtStart))
  test('a damaged leader stops for good, and the others clear the alarm', () => withMembers(binaries(), isolatesLeader))
  test('a damaged single member starts only if the operator accepts it', () =>
    withSingleMember(binaries(), rejectsSingleAtStart))
  test('a single member stops after damage, but not after maintenance', () =>
    withSingleMember(binaries(), stopsSingleAtBackup))
  if (isFull) {
    test('a start waits for the member that decides a dispute', () => withMembers(binaries(), delaysDisputedStart))
    test('compaction, defragmentation and lag cause no verdict', () => withMembers(binaries(), survivesMaintenance))
    test('two members that differ keep running until the third decides', () =>
      withMembers(binaries(), waitsForMajority))
  }
  test.run()
}
