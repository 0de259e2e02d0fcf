/**
 * Fills Secrets of type `kubernetes.io/service-account-token` with a token that does not expire, the CA bundle and the
 * namespace, and deletes them with their ServiceAccount. It runs in the API server, which holds the signing keys.
 */

import { isDeepStrictEqual } from 'node:util'
import type { Logger } from 'pino'
import { Secret, ServiceAccount } from '../../crds/index.ts'
import type { ApiObject, Kind } from '../../crds/kind/kind.ts'
import { createController, DONE, type Result } from '../../lib/controller/controller.ts'
import { TOKEN_NAMESPACE } from '../../lib/domain/access/bootstrap-token.ts'
import { creatorOf, userTokenName } from '../../lib/domain/access/user-token.ts'
import {
  ACCOUNT_TOKEN_TYPE,
  type AccountTokens,
  type KubernetesClaim,
  peekToken,
  type UnverifiedToken,
} from '../auth/account-tokens.ts'
import type { Pki } from '../pki/files.ts'
import type { Change } from '../registry/changes.ts'
import { isDeleting } from '../registry/deletion.ts'
import { compileFilter, type Entry, objectOf } from '../registry/entry.ts'
import { ignoreStatus } from '../registry/errors.ts'
import { runReconciler, startInBackground } from '../registry/reconciler.ts'
import type { Registry } from '../registry/registry.ts'
import { isRevoked } from '../users/lookup.ts'

const SECRET = Secret as Kind
const ACCOUNT = ServiceAccount as Kind
const OF_TYPE = [{ path: 'type', value: ACCOUNT_TOKEN_TYPE, equal: true }]
const ACCOUNT_NAME = 'kubernetes.io/service-account.name'
const ACCOUNT_UID = 'kubernetes.io/service-account.uid'
const USER_TOKEN_PREFIX = `${TOKEN_NAMESPACE}/${userTokenName('')}`
const CA_CHECK_MS = 5_000

interface Deps {
  readonly registry: Registry
  readonly pki: Pick<Pki, 'caCertificate'>
  readonly accountTokens: AccountTokens
  readonly log: Logger
}

/** Runs until the returned function is called. */
export function startTokenSecrets(deps: Deps): () => Promise<void> {
  const { registry, pki, log } = deps
  const [secrets, accounts] = [registry.feed.cache(SECRET), registry.feed.cache(ACCOUNT)]
  const isToken = compileFilter(SECRET, { fields: OF_TYPE }) ?? (() => true)
  const tokensIn = (prefix: string) => [...secrets.entries.from('', prefix)].filter(isToken)
  /** The keys of the Secrets whose CA bundle must be replaced. */
  const staleBundles = new Set<string>()
  const controller = createController({
    name: 'token-secrets',
    log,
    reconcile: async ({ name: key }) => {
      const [entry, ca] = [secrets.entries.get(key), pki.caCertificate]
      if (entry) await reconcile(deps, entry, staleBundles.has(key))
      if (ca === pki.caCertificate) staleBundles.delete(key)
      return DONE
    },
  })
  const enqueue = (entries: readonly Entry[]): void => {
    for (const { key } of entries) controller.enqueue(key)
  }
  const onSecretChange = ({ key, entry }: Change): void => {
    if (key.startsWith(USER_TOKEN_PREFIX)) enqueue(tokensIn(''))
    else if (entry && isToken(entry)) enqueue([entry])
  }
  let knownCa = ''
  const followCa = async (): Promise<Result> => {
    const tokens = knownCa === pki.caCertificate ? [] : tokensIn('')
    knownCa = pki.caCertificate
    for (const { key } of tokens) staleBundles.add(key)
    enqueue(tokens)
    return { requeueAfterMs: CA_CHECK_MS }
  }
  return startInBackground(async (signal) => {
    const cancels = [
      secrets.watchers.add({ deliver: onSecretChange }, undefined),
      accounts.watchers.add(
        { deliver: ({ entry, previous }) => enqueue(tokensIn(`${(entry ?? previous)?.namespace}/`)) },
        undefined,
      ),
    ]
    await Promise.all([controller.start(signal), runReconciler({ name: 'token-ca', log, reconcile: followCa }, signal)])
    for (const cancel of cancels) cancel()
  })
}

const encode = (text: string): string => Buffer.from(text).toString('base64')

/** A token ends with its signing key or its requester, and the workloads that mount its Secret then need a new one. */
function needsReplacement({ registry, accountTokens }: Deps, { kid, holder }: UnverifiedToken): boolean {
  const isKeyRetired = !accountTokens.publicKeys().some((key) => key.kid === kid)
  return isKeyRetired || (holder.requester ? isRevoked(registry, holder.requester) : false)
}

async function reconcile(deps: Deps, entry: Entry, hasNewCa: boolean): Promise<void> {
  const { registry, pki, accountTokens } = deps
  const secret = objectOf(entry) as Readonly<Secret>
  const { name, namespace = '', uid = '', annotations = {}, resourceVersion } = secret.metadata
  const place = { kind: SECRET, namespace, name }
  const findAccount = (name: string) => {
    const found = registry.find({ kind: ACCOUNT, namespace, name })
    return found && { name, uid: objectOf(found).metadata.uid ?? '' }
  }
  const stored = secret.data ?? {}
  const token = peekToken(Buffer.from(stored.token ?? '', 'base64').toString())
  // A token that the user supplied is left alone.
  const issuedFor = token?.holder.secret?.uid === uid ? token.holder.serviceaccount : undefined
  if (issuedFor && findAccount(issuedFor.name)?.uid !== issuedFor.uid)
    return registry.delete(place, { preconditions: { uid } }).then(() => undefined, ignoreStatus(404, 409))
  const account = findAccount(annotations[ACCOUNT_NAME] ?? '')
  if (account === undefined || secret.immutable || isDeleting(entry)) return
  if ((annotations[ACCOUNT_UID] || account.uid) !== account.uid) return
  const validToken = token && issuedFor && needsReplacement(deps, token) ? undefined : stored.token
  const creator = creatorOf(secret)
  const requester = creator && !isRevoked(registry, creator) ? creator : undefined
  const holder: KubernetesClaim = { namespace, serviceaccount: account, secret: { name, uid }, requester }
  const data = {
    ...stored,
    // Servers at different stages of a CA rotation must not keep overwriting each other's bundle.
    'ca.crt': (!hasNewCa && stored['ca.crt']) || encode(pki.caCertificate),
    namespace: stored.namespace || encode(namespace),
    token: validToken || encode(await accountTokens.signForSecret(holder, Date.now())),
  }
  if (isDeepStrictEqual(data, stored) && annotations[ACCOUNT_UID]) return
  const fill = ({ metadata, ...rest }: ApiObject): ApiObject => ({
    ...rest,
    metadata: {
      ...metadata,
      ...(resourceVersion && { resourceVersion }),
      annotations: { ...annotations, [ACCOUNT_UID]: account.uid },
    },
    data,
  })
  // A conflict means that the Secret has changed, and is due again.
  await registry.update(place, fill, undefined).catch(ignoreStatus(404, 409))
}
