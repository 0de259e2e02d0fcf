/** Three servers on one store rotate their CA in step, restarting one etcd member at a time, even if a server lags. */
import { cp, readdir } from 'node:fs/promises'
import { join } from 'node:path'
import pino from 'pino'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { createMemberCaRotation } from '../../../../api-server/managed-etcd/index.ts'
import { startCaRotation } from '../../../../api-server/pki/ca-rotation.ts'
import { openPki, type Pki } from '../../../../api-server/pki/files.ts'
import { objectOf } from '../../../../api-server/registry/entry.ts'
import type { Registry } from '../../../../api-server/registry/registry.ts'
import { type Cleanup, startRegistry } from '../../../../api-server/running-registry.ts'
import { openMemoryStore } from '../../../../api-server/store/memory.ts'
import { Machine, Secret } from '../../../../crds/index.ts'
import { AUTHORITIES_ANNOTATION } from '../../../../crds/keys/access.ts'
import {
  buildCaRotationSecret,
  CA_ROTATION_SECRET,
  encodeCaRotation,
  NEW_CA_ROTATION,
  readCaRotation,
} from '../../../../lib/domain/access/ca-rotation.ts'
import type { MemberReport } from '../../../../lib/domain/server-api/control-plane.ts'
import { tempDir } from '../../../support/temp-dir.ts'
import { until } from '../../../support/until.ts'

const test = suite('CA rotation across servers')
const log = pino({ level: 'silent' })
const NAMES = ['s1', 's2', 's3']
const PLACE = { kind: Secret, namespace: 'kube-system', name: CA_ROTATION_SECRET }
const store = openMemoryStore()
const cleanups: Cleanup[] = []
const pkis: Pki[] = []
const restarts: string[] = []
let restarting = 0
let registry: Registry

const members = async () => ({
  members: NAMES.map((name) => ({ name, role: 'member', answers: true }) as MemberReport),
})

/** Simulates the delay of an etcd restart. */
const restartOf = (name: string) => async () => {
  restarting++
  assert.is(restarting, 1, 'one at a time')
  await readdir(firstDir, { recursive: true })
  restarting--
  restarts.push(name)
}

async function start(name: string): Promise<void> {
  const dataDir = tempDir()
  const [first] = pkis
  if (first) await cp(firstDir, dataDir, { recursive: true })
  else firstDir = dataDir
  const pki = await openPki(dataDir)
  const running = await startRegistry(store, log, cleanups)
  const servers = createMemberCaRotation({ pki, name, members, restart: restartOf(name) })
  pkis.push(pki)
  registry = running.registry
  follow.push(() => cleanups.push(startCaRotation({ registry: running.registry, pki, servers, oldClients, log })))
}

let firstDir = ''
const oldClients = new Map([['anna', Date.now()]])
const follow: (() => void)[] = []

const replacement = () => {
  const entry = registry.find(PLACE)
  return entry && readCaRotation(objectOf(entry))
}
const counted = () => pkis.map((pki) => pki.authorityKeys().length)
const published = () => {
  const entry = registry.find({ kind: Machine, namespace: undefined, name: 'm1' })
  return entry && objectOf(entry).metadata.annotations?.[AUTHORITIES_ANNOTATION]?.split(',')
}

test.before(async () => {
  for (const name of NAMES) await start(name)
  await registry.create(Machine, undefined, {
    apiVersion: Machine.apiVersion,
    kind: 'Machine',
    metadata: { name: 'm1' },
  })
})

test.after(async () => {
  for (const close of cleanups.toReversed()) await close()
  await store[Symbol.asyncDispose]()
})

test('the new CA signs nothing until every server trusts it', async () => {
  for (const begin of follow.slice(0, 2)) begin()
  await registry.create(Secret, 'kube-system', buildCaRotationSecret(NEW_CA_ROTATION))
  await until(() => String(restarts) === 's1,s2', { what: 'two servers that trust both' })
  assert.equal(counted(), [2, 2, 1])
  assert.is(replacement()?.stage, 'trusted')
  assert.is(published(), undefined)
  follow[2]?.()
  await until(() => replacement()?.stage === 'signing', { what: 'the third to follow' })
  assert.equal(restarts, NAMES)
  await until(() => published()?.length === 2, { what: 'the machine to be told' })
  assert.is(published()?.[0], pkis[0]?.caHash)
  await until(() => replacement()?.clients.anna, { what: 'word of who is late' })
})

test('the new CA key cannot be read from the Secret', async () => {
  const [key = ''] = pkis[0]?.authorityKeys() ?? []
  const text = JSON.stringify(replacement())
  for (const line of key.split('\n').slice(1, 3)) assert.not(text.includes(line))
})

test('the rotation resumes after its Secret is deleted', async () => {
  const hash = pkis[0]?.caHash
  await registry.delete(PLACE)
  await until(() => replacement()?.stage === 'signing', { what: 'the same again' })
  assert.equal(counted(), [2, 2, 2])
  assert.is(replacement()?.authorities[0], hash)
})

test('after the rotation only the new CA is trusted, and the rotation state is removed', async () => {
  const finish = (secret: object) => ({
    ...secret,
    data: encodeCaRotation({ ...(replacement() ?? NEW_CA_ROTATION), stage: 'serving' }),
  })
  await registry.update(PLACE, finish as never, undefined)
  await until(() => registry.find(PLACE) === undefined, { what: 'the end' })
  assert.equal(counted(), [1, 1, 1])
  assert.equal(restarts, [...NAMES, ...NAMES])
  assert.is(new Set(pkis.map(({ caHash }) => caHash)).size, 1)
  assert.equal(published(), [pkis[0]?.caHash])
  assert.is((await openPki(firstDir)).caHash, pkis[0]?.caHash, join(firstDir, 'pki'))
})

test('a server that is late to complete a rotation does not delete the next one', async () => {
  const ownStore = openMemoryStore()
  cleanups.push(async () => ownStore[Symbol.asyncDispose]())
  const { registry } = await startRegistry(ownStore, log, cleanups)
  const read = () => {
    const entry = registry.find(PLACE)
    return entry && readCaRotation(objectOf(entry))
  }
  const rotate = () => registry.create(Secret, 'kube-system', buildCaRotationSecret(NEW_CA_ROTATION))
  // While this server lists the members, another one completes the rotation, and a user starts the next.
  const all = async () => {
    if (read()?.servers.late === 'alone') {
      await registry.delete(PLACE)
      await rotate()
    }
    return ['late']
  }
  const pki = await openPki(tempDir())
  cleanups.push(startCaRotation({ registry, pki, servers: { own: 'late', all }, oldClients, log }))
  await rotate()
  const first = await until(() => read()?.stage === 'signing' && read(), { what: 'the first rotation signs' })
  const data = encodeCaRotation({ ...first, stage: 'serving' })
  await registry.update(PLACE, (secret) => ({ ...secret, data }), undefined)
  const replacesFirst = () => read()?.authorities[1] === first.authorities[0]
  await until(replacesFirst, { what: 'the second rotation has created its CA' })
})

test.run()
