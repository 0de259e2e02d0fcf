/** Decisions on certificate signing requests of machines. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type CsrContext, evaluateCsr, type Verdict } from '../../../../api-server/pki/signer.ts'
import {
  JOINS_AS_MACHINE,
  JOINS_AS_SERVER,
  MACHINE_SIGNER,
  SERVER_SIGNER,
} from '../../../../crds/access/bootstrap-token.ts'

const test = suite('the signer')
const NOW = Date.parse('2030-01-01T12:00:00Z')
const KEY = 'sha256:mine'
const wanted = { name: 'm1', keyHash: KEY }
const byToken = { signerName: MACHINE_SIGNER, username: 'system:bootstrap:abcdef', groups: [JOINS_AS_MACHINE] }
const byServerToken = { ...byToken, groups: [JOINS_AS_SERVER] }
const byHand = { username: 'system:bootstrap:abcdef', groups: ['system:bootstrappers:others'] }
const byMachine = { username: 'machine:m1', groups: ['flotilla:machines'] }
const token = { uses: undefined, usedBy: [] }
const seen: CsrContext = { wanted, keyHashes: undefined, token, nowMs: NOW }
const approved = [{ type: 'Approved', status: 'True', lastUpdateTime: '2030-01-01T11:59:00Z' }]
const denied = [{ type: 'Denied', status: 'True', lastUpdateTime: '2030-01-01T10:59:00Z' }]

type Case = readonly [
  promise: string,
  spec: object,
  status: object | undefined,
  seen: Partial<CsrContext>,
  expected: Verdict['do'] | string,
]

const CASES: readonly Case[] = [
  ['a token admits a new machine', byToken, undefined, {}, 'sign'],
  ['the last use counts', byToken, undefined, { token: { uses: 2, usedBy: ['other'] } }, 'sign'],
  [
    'a token that is used up admits nobody',
    byToken,
    undefined,
    { token: { uses: 1, usedBy: ['other'] } },
    'TokenUsedUp',
  ],
  [
    'a use that was counted before a crash is not counted twice',
    byToken,
    undefined,
    { token: { uses: 1, usedBy: ['r'] } },
    'sign',
  ],
  ['a token that was deleted meanwhile admits nobody', byToken, undefined, { token: undefined }, 'TokenRevoked'],
  ['other tokens wait for a person', byHand, undefined, {}, 'wait'],
  ['what a person approved is signed', byHand, { conditions: approved }, {}, 'sign'],
  ['a name in use is not given away', byToken, undefined, { keyHashes: ['sha256:other'] }, 'NameTaken'],
  ['not even with an approval', byHand, { conditions: approved }, { keyHashes: ['sha256:other'] }, 'NameTaken'],
  ['a Machine that was made ahead gets its machine', byToken, undefined, { keyHashes: [] }, 'sign'],
  ['a machine renews its certificate', byMachine, undefined, { keyHashes: [KEY], token: undefined }, 'sign'],
  ['but a machine that nobody admitted has none to renew', byMachine, undefined, { token: undefined }, 'wait'],
  [
    'nor does it renew that of another',
    { ...byMachine, username: 'machine:m2' },
    undefined,
    { keyHashes: [KEY] },
    'wait',
  ],
  ['a token for servers admits a server', { ...byServerToken, signerName: SERVER_SIGNER }, undefined, {}, 'sign'],
  ['but no machine', byServerToken, undefined, {}, 'ServerToken'],
  ['and a token for machines no server', { ...byToken, signerName: SERVER_SIGNER }, undefined, {}, 'NoServerToken'],
  ['whoever approves it', { ...byHand, signerName: SERVER_SIGNER }, { conditions: approved }, {}, 'NoServerToken'],
  ['what cannot be read is refused', byToken, undefined, { wanted: { wrong: 'no PEM' } }, 'RequestInvalid'],
  ['what is decided stays', byToken, { conditions: approved, certificate: 'x' }, {}, 'wait'],
  ['for an hour', byToken, { conditions: denied }, {}, 'delete'],
]

for (const [promise, spec, status, partly, expected] of CASES)
  test(promise, () => {
    const metadata = { name: 'm1-1', uid: 'r', creationTimestamp: '2030-01-01T11:58:00Z' }
    const object = { apiVersion: 'certificates.k8s.io/v1', kind: 'CertificateSigningRequest', metadata, spec, status }
    const verdict = evaluateCsr(object as unknown as Parameters<typeof evaluateCsr>[0], { ...seen, ...partly })
    assert.is(verdict.do === 'deny' ? verdict.reason : verdict.do, expected)
  })

test('an undecided request is deleted after a day', () => {
  const metadata = { name: 'm1-1', creationTimestamp: '2029-12-31T11:00:00Z' }
  const request = { apiVersion: '', kind: '', metadata, spec: { ...byHand, request: '', signerName: '' } }
  assert.is(evaluateCsr(request, seen).do, 'delete')
})

test.run()
