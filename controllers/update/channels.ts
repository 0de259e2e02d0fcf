/**
 * Polls the channel of each UpdatePolicy. It owns `status.channel` and the ChannelReady condition. A failed poll keeps
 * the last accepted index, so a rollout continues while the channel is unreachable.
 */

import { readFile } from 'node:fs/promises'
import { isDeepStrictEqual } from 'node:util'
import { durationOr } from '../../crds/kind/duration.ts'
import { UpdatePolicy } from '../../crds/update-policy/update-policy.ts'
import { writeUnlessChanged } from '../../lib/client/api-error.ts'
import type { Informer } from '../../lib/client/informer.ts'
import { findCondition, setCondition } from '../../lib/controller/conditions.ts'
import { createController, DONE, type Reconcile } from '../../lib/controller/controller.ts'
import { group, type Runnable } from '../../lib/controller/runnable.ts'
import { ChannelError, type ChannelIndex, verifyIndex } from '../../lib/domain/update/channel-index.ts'
import { CHANNEL_READY, type ChannelStatus, channelStatusOf } from '../../lib/domain/update/release.ts'
import { type HttpResponse, httpRequest, WEB_HEADERS } from '../../lib/http/request.ts'
import { KEYRING } from '../../lib/os/installation.ts'
import { aborted, systemClock } from '../../lib/time/clock.ts'
import type { UpdateOptions } from './options.ts'
import type { Status } from './report.ts'

type Channel = NonNullable<UpdatePolicy['spec']['channel']>

interface Poll {
  readonly channel: Channel
  readonly result: ChannelIndex | ChannelError
  readonly nextMs: number
}

const INTERVAL_MS = 300_000
const RETRY_MS = 30_000
const CONFLICT_RETRY_MS = 100
const TIMEOUT_MS = 30_000
const MAX_INDEX_BYTES = 2 ** 20
/** Timers cannot exceed 24 days. */
const MAX_WAIT_MS = 86_400_000
/** A channel that hangs does not delay the others. */
const WORKERS = 4

export function createChannelPoller(
  { client, events, log, clock = systemClock }: UpdateOptions,
  policies: Pick<Informer<UpdatePolicy>, 'get' | 'list' | 'subscribe'>,
): Runnable {
  const polls = new Map<string, Poll>()
  const pollIfDue = async (name: string, channel: Channel, signal: AbortSignal): Promise<Poll> => {
    const last = polls.get(name)
    if (last && isDeepStrictEqual(last.channel, channel) && clock.monotonicMs() < last.nextMs) return last
    const result = await readIndex(channel, clock.now(), signal)
    const intervalMs = durationOr(channel.interval, INTERVAL_MS)
    const waitMs = result instanceof ChannelError ? Math.min(intervalMs, RETRY_MS) : intervalMs
    const poll = { channel, result, nextMs: clock.monotonicMs() + waitMs }
    polls.set(name, poll)
    return poll
  }
  const writeStatus = async (policy: Readonly<UpdatePolicy>, status: Status, signal: AbortSignal): Promise<void> => {
    await client.update(UpdatePolicy, { ...policy, status }, { subresource: 'status', signal })
    const { status: isReady, reason, message = '' } = findCondition(status.conditions, CHANNEL_READY) ?? {}
    if (reason) events.record(policy, { type: isReady === 'True' ? 'Normal' : 'Warning', reason, message })
  }
  const reconcile: Reconcile = async ({ name }, { signal }) => {
    const { channel } = policies.get(name)?.spec ?? {}
    if (channel === undefined) polls.delete(name)
    const poll = channel && (await pollIfDue(name, channel, signal))
    const policy = policies.get(name)
    // A change during the poll has queued the policy again.
    if (policy === undefined || !isDeepStrictEqual(policy.spec.channel, channel)) return DONE
    const status = statusAfterPoll(policy, poll, clock.now())
    if (status && !(await writeUnlessChanged(() => writeStatus(policy, status, signal))))
      return { requeueAfterMs: CONFLICT_RETRY_MS }
    return poll ? { requeueAfterMs: Math.min(MAX_WAIT_MS, Math.max(1, poll.nextMs - clock.monotonicMs())) } : DONE
  }
  const controller = createController({ name: 'update channels', reconcile, log, clock, workers: WORKERS })
  const trigger: Runnable = {
    name: 'update channel trigger',
    start: async (signal) => {
      const unsubscribe = policies.subscribe((name) => controller.enqueue(name))
      for (const { metadata } of policies.list()) controller.enqueue(metadata.name)
      await aborted(signal)
      unsubscribe()
    },
  }
  return group('update channels', [controller, trigger])
}

/** Undefined if the status is current. Without a poll, the policy follows no channel. */
function statusAfterPoll(policy: Readonly<UpdatePolicy>, poll: Poll | undefined, now: Date): Status | undefined {
  const { channel: stored, conditions = [], ...rest } = policy.status ?? {}
  if (poll === undefined) {
    const others = conditions.filter(({ type }) => type !== CHANNEL_READY)
    return stored || others.length < conditions.length ? { ...rest, conditions: others } : undefined
  }
  const { channel, ...condition } = evaluatePoll(poll, channelStatusOf(policy))
  const status = {
    ...rest,
    ...(channel && { channel }),
    conditions: setCondition(conditions, { type: CHANNEL_READY, ...condition }, now),
  }
  return isDeepStrictEqual(status, policy.status) ? undefined : status
}

function evaluatePoll({ channel, result }: Poll, seen: ChannelStatus | undefined) {
  const refuse = ({ reason, message }: ChannelError) => {
    return { channel: seen, status: 'False' as const, reason, message: `${fileUrl(channel)} ${message}` }
  }
  if (result instanceof ChannelError) return refuse(result)
  const { serial, releases } = result
  if (seen !== undefined && serial < seen.serial) {
    const message = `is older than the last index seen (serial ${serial}, not ${seen.serial}); check the web server and its caches`
    return refuse(new ChannelError('StaleIndex', message))
  }
  const [{ version, file, sha256, compatible }] = releases
  const release = { version, url: fileUrl(channel, file), sha256, compatible }
  return {
    channel: { url: channel.url, name: channel.name, serial, release },
    status: 'True' as const,
    reason: 'IndexVerified',
    message: `the newest release of channel ${channel.name} is ${version}`,
  }
}

function fileUrl({ url, name }: Channel, file = `${name}.json`): string {
  return `${url}${url.endsWith('/') ? '' : '/'}${file}`
}

async function readIndex(channel: Channel, now: Date, signal: AbortSignal): Promise<ChannelIndex | ChannelError> {
  try {
    const text = await download(fileUrl(channel), signal)
    return verifyIndex(text, { channel: channel.name, keyring: channel.keyring ?? (await hostKeyring()), now })
  } catch (error) {
    signal.throwIfAborted()
    if (error instanceof ChannelError) return error
    const { message, code } = error as NodeJS.ErrnoException
    return new ChannelError('Unreachable', `is unreachable: ${message || code}; check spec.channel.url`)
  }
}

function download(url: string, signal: AbortSignal): Promise<string> {
  const headers = { ...WEB_HEADERS, 'cache-control': 'no-cache' }
  const options = { headers, timeoutMs: TIMEOUT_MS, followRedirects: true, decompress: true, signal }
  return httpRequest(url, options, readIndexText)
}

async function readIndexText({ ok, status, read }: HttpResponse): Promise<string> {
  if (!ok || status === 204) {
    const hint = status === 404 ? '; check spec.channel, or publish a release with "flotilla os publish"' : ''
    throw new ChannelError('Unreachable', `returned status ${status}${hint}`)
  }
  const tooLarge = () => new ChannelError('InvalidIndex', `is larger than ${MAX_INDEX_BYTES} bytes`)
  return (await read(MAX_INDEX_BYTES, tooLarge)).toString()
}

function hostKeyring(): Promise<string> {
  return readFile(KEYRING, 'utf8').catch(({ code }: NodeJS.ErrnoException) => {
    throw new ChannelError(
      'NoKeyring',
      `cannot be verified: the controllers cannot read ${KEYRING} (${code}); set spec.channel.keyring to the content of authority.crt`,
    )
  })
}
