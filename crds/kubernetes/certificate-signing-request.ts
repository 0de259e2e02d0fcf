/** Machines use certificate signing requests to join and to renew their certificates. */
import * as z from 'zod'
import { MACHINE_SIGNER } from '../keys/access.ts'
import { humanDuration } from '../kind/age.ts'
import type { ApiObject, Column, ObjectOf, Subresource, Violation } from '../kind/kind.ts'
import { isRecord, recordAt, recordsAt } from '../kind/record.ts'
import { defineBuiltIn } from './shared/built-in.ts'
import { AGE, NONE, textOr } from './shared/columns.ts'
import { atomicList } from './shared/lists.ts'
import { pathSegment } from './shared/names.ts'
import { CoreConditions } from './shared/references.ts'
import { oneOf, required } from './shared/violations.ts'

const GROUP = 'certificates.k8s.io'
const VERSION = 'v1'
const KIND = 'CertificateSigningRequest'
const MIN_SECONDS = 600
const DECISIONS = ['Approved', 'Denied']

/** Used by `kubectl certificate approve` and `deny`. Updates only the conditions. */
const APPROVAL: Subresource = {
  name: 'approval',
  group: GROUP,
  version: VERSION,
  kind: KIND,
  verbs: ['get', 'update', 'patch'],
  parentField: 'status',
  applyUpdate: (current, sent) => {
    const conditions = recordsAt(recordAt(sent, 'status'), 'conditions')
    return { ...current, metadata: sent.metadata, status: { ...recordAt(current, 'status'), conditions } }
  },
}

export const CertificateSigningRequest = defineBuiltIn({
  group: GROUP,
  version: VERSION,
  kind: KIND,
  plural: 'certificatesigningrequests',
  shortNames: ['csr'],
  scope: 'Cluster',
  status: true,
  description: 'A request for a certificate, which is signed after an authorized user approves it.',
  selectableFields: ['spec.signerName'],
  subresources: [APPROVAL],
  checkName: pathSegment,
  fields: () => ({
    spec: z.strictObject({
      request: z.string().default('').describe('Base64-encoded PKCS #10 request in PEM format.'),
      signerName: z.string().default('').describe(`Requested signer, such as ${MACHINE_SIGNER}.`),
      expirationSeconds: z.int().optional().describe('Requested lifetime of the certificate.'),
      usages: atomicList(z.string()).optional().describe('Requested key usages.'),
      username: z
        .string()
        .optional()
        .describe('User who created the request. The server sets this field, uid, groups and extra.'),
      uid: z.string().optional(),
      groups: atomicList(z.string()).optional(),
      extra: z.record(z.string(), z.array(z.string())).optional(),
    }),
    status: z
      .strictObject({
        conditions: CoreConditions.optional(),
        certificate: z.string().optional().describe('Base64-encoded certificate and chain in PEM format.'),
      })
      .optional(),
  }),
  columns: [
    AGE,
    column('SignerName', 'signerName', (spec) => textOr(spec.signerName, NONE)),
    column('Requestor', 'username', (spec) => textOr(spec.username, '')),
    column('RequestedDuration', 'expirationSeconds', ({ expirationSeconds: seconds }) =>
      typeof seconds === 'number' ? humanDuration(seconds * 1_000) : NONE,
    ),
    {
      name: 'Condition',
      type: 'string',
      jsonPath: '.status.conditions',
      description: 'Approval and issuance status.',
      cell: conditionText,
    },
  ],
  recordCreator: (object, { user, uid, groups, extra }) => {
    if (isRecord(object.spec)) Object.assign(object.spec, { username: user, uid, groups: [...groups], extra })
  },
  applyDefaults: (object, previous) => {
    if (previous !== undefined) object.spec = previous.spec
  },
  check: (object, previous) => [
    ...(previous === undefined ? checkSpec(recordAt(object, 'spec') ?? {}) : []),
    ...checkConditions(object, previous),
  ],
  // Kubernetes has these signers built in. Those of other domains are expected to run elsewhere.
  warn: (object) =>
    String(recordAt(object, 'spec')?.signerName).startsWith('kubernetes.io/')
      ? [
          'spec.signerName: the signers of kubernetes.io are not supported: no certificate is issued; for a user, run "flotilla user create NAME"',
        ]
      : [],
})
export type CertificateSigningRequest = ObjectOf<typeof CertificateSigningRequest>

function column(name: string, field: string, cell: (spec: Record<string, unknown>) => string): Column {
  return {
    name,
    type: 'string',
    jsonPath: `.spec.${field}`,
    description: `The request's ${field}.`,
    cell: (object) => cell(recordAt(object, 'spec') ?? {}),
  }
}

function conditionText(object: ApiObject): string {
  const status = recordAt(object, 'status')
  const types = recordsAt(status, 'conditions').map(({ type }) => String(type))
  const decisions = [...DECISIONS, 'Failed'].filter((type) => types.includes(type))
  const all = [...(decisions.length === 0 ? ['Pending'] : decisions), ...(status?.certificate ? ['Issued'] : [])]
  return all.join(',')
}

function checkSpec({ request, signerName, usages, expirationSeconds }: Record<string, unknown>): Violation[] {
  const text = Buffer.from(String(request), 'base64').toString('latin1')
  const isRequest = /-----BEGIN (?:NEW )?CERTIFICATE REQUEST-----/.test(text)
  const isSigner = /^[a-z0-9.-][a-z0-9-]*\.[a-z0-9.-]+\/[\w.:-]+$/.test(String(signerName))
  return [
    ...(isRequest
      ? []
      : [{ path: ['spec', 'request'], value: '', message: 'PEM block type must be CERTIFICATE REQUEST' }]),
    ...(signerName === '' ? [required('spec', 'signerName')] : []),
    ...(signerName === '' || isSigner
      ? []
      : [
          {
            path: ['spec', 'signerName'],
            message: 'must be a fully qualified domain and path of the form "example.com/signer-name"',
          },
        ]),
    ...(Array.isArray(usages) && usages.length > 0
      ? usages.flatMap((usage, at) => oneOf(['spec', 'usages', at], usage, USAGES))
      : [required('spec', 'usages')]),
    ...(typeof expirationSeconds === 'number' && expirationSeconds < MIN_SECONDS
      ? [
          {
            path: ['spec', 'expirationSeconds'],
            message: `may not specify a duration less than ${MIN_SECONDS} seconds`,
          },
        ]
      : []),
  ]
}

const USAGES = [
  'signing',
  'digital signature',
  'content commitment',
  'key encipherment',
  'key agreement',
  'data encipherment',
  'cert sign',
  'crl sign',
  'encipher only',
  'decipher only',
  'any',
  'server auth',
  'client auth',
  'code signing',
  'email protection',
  's/mime',
  'ipsec end system',
  'ipsec tunnel',
  'ipsec user',
  'timestamping',
  'ocsp signing',
  'microsoft sgc',
  'netscape sgc',
]

/** Approved and Denied are mutually exclusive and cannot be removed. */
function checkConditions(object: ApiObject, previous: ApiObject | undefined): Violation[] {
  const decided = (of: ApiObject | undefined) =>
    recordsAt(recordAt(of ?? {}, 'status'), 'conditions').flatMap(({ type }) =>
      DECISIONS.includes(String(type)) ? [String(type)] : [],
    )
  const path = ['status', 'conditions']
  const [now, before] = [decided(object), decided(previous)]
  if (now.length > 1) return [{ path, value: now, message: 'Approved and Denied conditions are mutually exclusive' }]
  const lost = before.find((type) => !now.includes(type))
  return lost === undefined ? [] : [{ path, value: now, message: `the ${lost} condition may not be removed` }]
}
