/**
 * The unfinished work for one certificate, which a new leader continues: its order, and the TXT records to remove. It is
 * stored in kube-system, because the Ingress's users must not choose the URLs and records that the controller acts on.
 */
import { createHash } from 'node:crypto'
import { ACME_ORDER_FOR, ACME_ORDER_TYPE } from '../../crds/keys/ingress.ts'
import { Secret } from '../../crds/kubernetes/index.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import { ACCOUNT, findSecret } from './account.ts'

export interface PendingOrder {
  /** The directory, account and hosts. The order is abandoned if they change. */
  readonly inputs: string
  readonly createdMs: number
  readonly url: string
  /** The private key of the certificate. */
  readonly key: string
}

export interface TxtRecord {
  /** The configured zone whose provider writes the record. */
  readonly zone: string
  readonly name: string
  readonly value: string
}

interface State {
  order: PendingOrder | undefined
  records: readonly TxtRecord[]
}

export interface Pending extends Readonly<State> {
  /** The Secret exists only while there is an order or a record. */
  save(change: Partial<State>): Promise<void>
}

export async function loadPending(client: ApiClient, key: string, signal: AbortSignal): Promise<Pending> {
  const { namespace } = ACCOUNT
  const name = `flotilla-acme-order-${createHash('sha256').update(key).digest('hex').slice(0, 20)}`
  const secret = await findSecret(client, { namespace, name }, signal)
  let exists = secret !== undefined
  const save = async (change: Partial<State>): Promise<void> => {
    const { order, records } = { ...pending, ...change }
    const isNeeded = order !== undefined || records.length > 0
    const data = { state: Buffer.from(JSON.stringify({ order, records })).toString('base64') }
    const metadata = { namespace, name, annotations: { [ACME_ORDER_FOR]: key } }
    if (exists && isNeeded) await client.patch(Secret, name, { namespace, type: 'merge', body: { data }, signal })
    else if (exists) await client.delete(Secret, name, { namespace, signal })
    else if (isNeeded) await client.create(Secret, { metadata, type: ACME_ORDER_TYPE, data }, { signal })
    exists = isNeeded
    Object.assign(pending, change)
  }
  const pending: Pending = { order: undefined, records: [], ...parseState(secret?.data?.state), save }
  return pending
}

function parseState(base64 = ''): Partial<State> {
  try {
    return JSON.parse(Buffer.from(base64, 'base64').toString())
  } catch {
    return {} // missing, or edited into something invalid
  }
}
