import * as z from 'zod'
import type { ObjectOf } from '../kind/kind.ts'
import { defineBuiltIn } from './shared/built-in.ts'
import { AGE } from './shared/columns.ts'
import { atomicList, keyedList } from './shared/lists.ts'
import { LocalObjectReference, ObjectReference } from './shared/references.ts'

export const ServiceAccount = defineBuiltIn({
  group: '',
  version: 'v1',
  kind: 'ServiceAccount',
  plural: 'serviceaccounts',
  shortNames: ['sa'],
  scope: 'Namespaced',
  returnsDeletedObject: true,
  description:
    'An identity for programs, which authenticate with its tokens and get permissions through role bindings.',
  subresources: [
    { name: 'token', group: 'authentication.k8s.io', version: 'v1', kind: 'TokenRequest', verbs: ['create'] },
  ],
  fields: () => ({
    secrets: keyedList(ObjectReference, 'name').optional(),
    imagePullSecrets: atomicList(LocalObjectReference).optional(),
    automountServiceAccountToken: z.boolean().optional(),
  }),
  columns: [
    {
      name: 'Secrets',
      type: 'string',
      jsonPath: '.secrets',
      description: 'Number of Secrets that the account may use.',
      cell: ({ secrets }) => (Array.isArray(secrets) ? secrets.length : 0),
    },
    AGE,
  ],
})
export type ServiceAccount = ObjectOf<typeof ServiceAccount>
