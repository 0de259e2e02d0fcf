/** Decisions on certificate signing requests of machines. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type CsrContext, evaluateCsr, type Verdict } from '../../../../api-server/pki/signer.ts'
import { MACHINE_SIGNER, SERVER_SIGNER } from '../../../../crds/keys/access.ts'
import {
  MACHINE_BOOTSTRAPPERS_GROUP,
  SERVER_BOOTSTRAPPERS_GROUP,
} from '../../../../lib/domain/access/bootstrap-token.ts'

const test = suite('the signer')
const NOW = Date.parse('2030-01-01T12:00:00Z')
const KEY = 'sha256:mine'
const wanted = { name: 'm1', keyHash: KEY }
const byToken = {
  signerName: MACHINE_SIGNER,
  username: 'system:bootstrap:abcdef',
  groups: [MACHINE_BOOTSTRAPPERS_GROUP],
}
const byServerToken = { ...byToken, groups: [SERVER_BOOTSTRAPPERS_GROUP] }
const byHand = { username: 'system:bootstrap:abcdef', groups: ['system:bootstrappers:others'] }
const byMachine = { username: 'machine:m1', groups: ['flotilla:machines'] }
const token = { uses: undefined, usedBy: [] }
const seen: CsrContext = { requested: wanted, keyHashes: undefined, token, nowMs: NOW }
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
  ['the last use is valid', byToken, undefined, { token: { uses: 2, usedBy: ['other'] } }, 'sign'],
  ['an exhausted token is rejected', byToken, undefined, { token: { uses: 1, usedBy: ['other'] } }, 'TokenUsedUp'],
  [
    'a use that was counted before a crash is not counted twice',
    byToken,
    undefined,
    { token: { uses: 1, usedBy: ['r'] } },
    'sign',
  ],
  ['a deleted token is rejected', byToken, undefined, { token: undefined }, 'TokenRevoked'],
  ['other tokens need manual approval', byHand, undefined, {}, 'wait'],
  ['an approved request is signed', byHand, { conditions: approved }, {}, 'sign'],
  ['a name in use is rejected', byToken, undefined, { keyHashes: ['sha256:other'] }, 'NameTaken'],
  [
    'approval does not override a name in use',
    byHand,
    { conditions: approved },
    { keyHashes: ['sha256:other'] },
    'NameTaken',
  ],
  ['a host can join as a pre-created Machine', byToken, undefined, { keyHashes: [] }, 'sign'],
  ['a machine renews its certificate', byMachine, undefined, { keyHashes: [KEY], token: undefined }, 'sign'],
  ['an unadmitted machine cannot renew', byMachine, undefined, { token: undefined }, 'wait'],
  [
    'a machine cannot renew the certificate of another',
    { ...byMachine, username: 'machine:m2' },
    undefined,
    { keyHashes: [KEY] },
    'wait',
  ],
  ['a token for servers admits a server', { ...byServerToken, signerName: SERVER_SIGNER }, undefined, {}, 'sign'],
  ['a server token does not admit a machine', byServerToken, undefined, {}, 'ServerToken'],
  [
    'a machine token does not admit a server',
    { ...byToken, signerName: SERVER_SIGNER },
    undefined,
    {},
    'NoServerToken',
  ],
  [
    'approval does not replace a server token',
    { ...byHand, signerName: SERVER_SIGNER },
    { conditions: approved },
    {},
    'NoServerToken',
  ],
  ['an unparsable request is refused', byToken, undefined, { requested: { invalid: 'no PEM' } }, 'RequestInvalid'],
  ['a decided request is kept', byToken, { conditions: approved, certificate: 'x' }, {}, 'wait'],
  ['a decided request is deleted after an hour', byToken, { conditions: denied }, {}, 'delete'],
]

for (const [promise, spec, status, partly, expected] of CASES)
  test(promise, () => {
    const metadata = { name: 'm1-1', uid: 'r', creationTimestamp: '2030-01-01T11:58:00Z' }
    const object = { apiVersion: 'certificates.k8s.io/v1', kind: 'CertificateSigningRequest', metadata, spec, status }
    const verdict = evaluateCsr(object as unknown as Parameters<typeof evaluateCsr>[0], { ...seen, ...partly })
    assert.is(verdict.do === 'deny' ? verdict.reason : verdict.do, expected)
  })

test('a CSR that is neither approved nor denied is deleted after a day', () => {
  const metadata = { name: 'm1-1', creationTimestamp: '2029-12-31T11:00:00Z' }
  const request = { apiVersion: '', kind: '', metadata, spec: { ...byHand, request: '', signerName: '' } }
  assert.is(evaluateCsr(request, seen).do, 'delete')
})

test.run()
