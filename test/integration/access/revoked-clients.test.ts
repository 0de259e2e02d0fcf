/** Revoking a credential closes its open streams and affects no other client. */
import { once } from 'node:events'
import type { IncomingMessage } from 'node:http'
import { Agent, get, type RequestOptions } from 'node:https'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { WebSocket } from 'ws'
import { API_AUDIENCE, createAccountTokens } from '../../../api-server/auth/account-tokens.ts'
import { machineIdentity } from '../../../bin/up/machines.ts'
import { ClusterRoleBinding, Secret, ServiceAccount } from '../../../crds/index.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { Unit } from '../../../crds/unit/unit.ts'
import { newUserToken, userTokenName, userTokenSecret } from '../../../lib/domain/access/user-token.ts'
import { type ControlPlane, startControlPlane } from '../../support/api/control-plane.ts'
import { NAMESPACES, UNITS, WatchReader } from '../../support/api/raw-api.ts'
import { until } from '../../support/until.ts'
import { within } from '../../support/within.ts'

const test = suite('revoked clients')
const WATCH = `${NAMESPACES}?watch=true`
const MACHINE_WATCH = `${UNITS}?watch=true&allowWatchBookmarks=true`
const roleRef = { apiGroup: 'rbac.authorization.k8s.io', kind: 'ClusterRole', name: 'admin' }
let fleet: ControlPlane

test.before(async () => {
  fleet = await startControlPlane({ controllers: false })
  await fleet.startMachine('m1')
  const subjects = [{ kind: 'Group', name: 'system:serviceaccounts' }]
  await fleet.admin.create(ClusterRoleBinding, { metadata: { name: 'all-admins' }, roleRef, subjects })
})
test.after(() => fleet[Symbol.asyncDispose]())

const ca = () => fleet.pki.caCertificate
const showing = (token: string): RequestOptions => ({ headers: { authorization: `Bearer ${token}` } })

async function open(path: string, who: RequestOptions): Promise<IncomingMessage> {
  const request = get(new URL(path, fleet.url), { ...who, ca: ca(), servername: 'flotilla', agent: new Agent() })
  const [response] = await within(5_000, once(request, 'response'), `the head of ${path}`)
  assert.is(response.statusCode, 200, path)
  return response
}
const watchAs = async (path: string, who: RequestOptions) => new WatchReader(await open(path, who))

/** A user with a token, and the function that revokes it. */
async function anna(): Promise<[who: RequestOptions, remove: () => Promise<unknown>]> {
  const token = newUserToken()
  await fleet.admin.create(Secret, userTokenSecret(token, 'anna', 'kube-system') as never)
  const subjects = [{ kind: 'User', name: 'anna' }]
  await fleet.admin.create(ClusterRoleBinding, { metadata: { name: `anna-${token.id}` }, roleRef, subjects })
  const remove = () => fleet.admin.delete(Secret, userTokenName(token.id), { namespace: 'kube-system' })
  return [showing(`${token.id}.${token.secret}`), remove]
}

type Bound = { readonly metadata: { readonly name: string; readonly uid?: string } }
const idOf = ({ metadata: { name, uid = '' } }: Bound) => ({ name, uid })
const inDefault = { namespace: 'default' }
const account = (name: string) => fleet.admin.create(ServiceAccount, { metadata: { name, ...inDefault } })

async function program(serviceaccount: Bound, secret?: Bound): Promise<RequestOptions> {
  const holder = { ...inDefault, serviceaccount: idOf(serviceaccount), ...(secret && { secret: idOf(secret) }) }
  const terms = { audiences: [API_AUDIENCE], issuedMs: Date.now(), seconds: 3_600 }
  return showing(await createAccountTokens(fleet.pki.tokenKeys).sign(holder, terms))
}

const CALLERS: Readonly<
  Record<string, readonly [path: string, () => Promise<[RequestOptions, () => Promise<unknown>]>, RegExp]>
> = {
  'a user who is removed': [WATCH, anna, /not valid or was revoked/],
  'a program whose account is deleted': [
    WATCH,
    async () => {
      return [await program(await account('robot')), () => fleet.admin.delete(ServiceAccount, 'robot', inDefault)]
    },
    /the ServiceAccount default\/robot that the token belongs to was deleted/,
  ],
  'a program whose token was bound to a Secret': [
    WATCH,
    async () => {
      const secret = await fleet.admin.create(Secret, { metadata: { name: 'door', ...inDefault } })
      return [await program(await account('guest'), secret), () => fleet.admin.delete(Secret, 'door', inDefault)]
    },
    /the Secret default\/door that the token belongs to was deleted/,
  ],
  'a machine that is removed': [
    MACHINE_WATCH,
    async () => {
      const { certificate: cert, key } = await machineIdentity(fleet, 'm2', fleet.url, '127.0.0.1')
      return [{ cert, key }, () => fleet.admin.delete(Machine, 'm2')]
    },
    /this machine was removed from the fleet/,
  ],
}

for (const [who, [path, enter, why]] of Object.entries(CALLERS))
  test(`the watch of ${who} is closed with a reason`, async () => {
    const [caller, remove] = await enter()
    const [watch, other] = [await watchAs(path, caller), await watchAs(path, await adminCertificate())]
    await remove()
    assert.is(await within(5_000, watch.ended, 'its end'), 'clean')
    const { type, object } = watch.events.at(-1) ?? {}
    assert.equal([type, object.code, object.reason], ['ERROR', 401, 'Unauthorized'])
    assert.match(object.message, why)
    assert.not.ok(other.response.destroyed, 'nobody else notices')
    other.close()
  })

async function adminCertificate(): Promise<RequestOptions> {
  const { certificate: cert, key } = await fleet.pki.adminCredentials()
  return { cert, key }
}

test('the log and exec streams of a removed user are closed', async () => {
  const content = '[Service]\nExecStart=/bin/sh -c "echo here; sleep infinity"\n'
  await fleet.admin.create(Unit, { metadata: { name: 'talks.service' }, spec: { content, machineName: 'm1' } })
  await until(async () => (await fleet.admin.get(Unit, 'talks.service')).status?.systemd?.activeState === 'active', {
    what: 'the unit',
  })
  const [who, remove] = await anna()
  const log = await open(`${UNITS}/talks.service/log?follow=true`, who)
  const url = `${fleet.url.replace('https', 'wss')}/apis/flotilla.dev/v1/machines/m1/exec?command=cat&stdin=true&stdout=true`
  const shell = new WebSocket(url, 'v5.channel.k8s.io', { ca: ca(), servername: 'flotilla', ...who } as never)
  await within(5_000, once(shell, 'open'), 'the command')
  log.on('error', () => undefined).resume()
  const closed = Promise.all([log, shell].map((stream) => new Promise((resolve) => stream.once('close', resolve))))
  await remove()
  await within(5_000, closed, 'the end of both')
})

test.run()
