/** Requests that the history tests share. Each fails the test unless the server accepts it. */
import * as assert from 'uvu/assert'
import type { History, UndoRequest, UndoResult } from '../../../lib/client/history.ts'
import type { TestServer } from '../../support/api/api-server.ts'
import { type Json, MERGE, type RawRequestOptions } from '../../support/api/raw-api.ts'

export const CONFIG_MAPS = '/api/v1/namespaces/default/configmaps'
export const SECRETS = '/api/v1/namespaces/default/secrets'
export const SERVICES = '/api/v1/namespaces/default/services'
export const DEPLOYMENTS = '/apis/apps/v1/namespaces/default/deployments'

export const base64 = (text: string): string => Buffer.from(text).toString('base64')

export const podTemplate = (app: string) => ({
  metadata: { labels: { app } },
  spec: { containers: [{ name: 'main', image: 'shop:1' }] },
})

export const deployment = (name: string) => ({
  metadata: { name },
  spec: { replicas: 1, selector: { matchLabels: { app: name } }, template: podTemplate(name) },
})

/** `api` is evaluated on each call, because a test may restart its server. */
export function historyClient(api: () => Pick<TestServer, 'request'>, defaults: RawRequestOptions = {}) {
  const send = async (method: string, path: string, options: RawRequestOptions = {}): Promise<Json> => {
    const { code, text, body } = await api().request(method, path, { ...defaults, ...options })
    assert.ok(code < 300, `${method} ${path}: ${text}`)
    return body
  }
  const history = (path: string, query = ''): Promise<History> => send('GET', `${path}/revisions${query}`)
  return {
    send,
    history,
    get: (path: string) => send('GET', path),
    /** Resolves to the object's path. */
    create: async (collection: string, body: object) =>
      `${collection}/${(await send('POST', collection, { body })).metadata.name}`,
    patch: (path: string, body: object) => send('PATCH', path, { body, type: MERGE }),
    remove: (path: string) => send('DELETE', path),
    undo: (path: string, body: UndoRequest = {}): Promise<UndoResult> => send('POST', `${path}/undo`, { body }),
    /** `2 Edited admin: data.a 1 → 2`, oldest first. */
    rows: async (path: string) =>
      (await history(path)).revisions
        .map(({ revision, action, user, summary }) => `${revision} ${action} ${user}${summary && `: ${summary}`}`)
        .toReversed(),
  }
}

export type HistoryClient = ReturnType<typeof historyClient>
