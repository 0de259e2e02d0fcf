/** Encodes messages as the requests that each kind of receiver accepts. */
import type { NotificationReceiver } from '../../crds/notification/receiver.ts'
import { listAlerts, type Message, textOf } from './message.ts'
import type { Payload } from './webhook.ts'

/** Discord accepts 2,000 characters, which is the least among the services that accept Slack's format. */
const MAX_SLACK_BYTES = 1_950
/** ntfy turns a body of 4,096 bytes into an attachment. */
const MAX_NTFY_BYTES = 4_000
/** Alertmanager resolves an alert that is not repeated within this time, which outlasts a restart or a failover. */
const ALERT_LIFETIME_MS = 15 * 60_000
const JSON_HEADERS = { 'content-type': 'application/json' }

/** Cuts between characters, and not within an HTML entity. */
function truncate(text: string, maxBytes: number): string {
  const { read } = new TextEncoder().encodeInto(text, new Uint8Array(maxBytes))
  return read === text.length ? text : `${text.slice(0, read).replace(/&[a-z]{0,3}$/, '')}…`
}

/** A code block disables markup, and a zero-width space breaks mentions and links. `web@1.service` stays copyable. */
function toSlack(message: Message): object {
  const escaped = textOf(message).replaceAll('&', '&amp;').replaceAll('<', '&lt;').replaceAll('>', '&gt;')
  const inert = escaped.replace(/(?<![a-z0-9])@|@(?=everyone|here|channel|all\b)|:(?=\/\/)|www(?=\.)/gi, '$&\u200b')
  const text = `\`\`\`\n${truncate(inert.replaceAll('`', "'"), MAX_SLACK_BYTES)}\n\`\`\``
  return { text, parse: 'none', unfurl_links: false, unfurl_media: false }
}

/** The labels identify an alert, so a resolution has those of its problem. */
function toAlerts(message: Message, receiver: string): object[] {
  const { type, fleet, object, summary, since, time } = message
  return listAlerts(message).map((labels) => ({
    labels: { severity: since ? 'critical' : 'info', ...labels, fleet, object, source: 'flotilla', receiver },
    annotations: { summary: `${object} ${summary}`, description: textOf(message) },
    startsAt: since ?? time,
    endsAt: type === 'resolved' ? time : new Date(Date.now() + ALERT_LIFETIME_MS).toISOString(),
  }))
}

/** Urgent, high or default. */
function toNtfyPriority({ type, availability }: Message): string {
  if (type !== 'problem') return '3'
  return availability === 'down' ? '5' : '4'
}

/** Only Alertmanager takes more than one message. */
export function toPayload({ metadata: { name }, spec }: NotificationReceiver, queued: readonly Message[]): Payload {
  const messages = queued.map((each) => (spec.includeLogs ? each : { ...each, log: undefined }))
  const message = messages[0] as Message
  const asJson = (value: object) => ({ headers: JSON_HEADERS, body: JSON.stringify(value) })
  if (spec.format === 'json') return asJson({ ...message, alerts: undefined, receiver: name, text: textOf(message) })
  if (spec.format === 'slack') return { ...asJson(toSlack(message)), isChat: true }
  if (spec.format === 'alertmanager')
    return { ...asJson(messages.flatMap((each) => toAlerts(each, name))), defaultPath: '/api/v2/alerts' }
  const title = `Flotilla ${message.type}: ${message.object}`.replace(/[^ -~]/g, '?')
  const headers = {
    'content-type': 'text/plain; charset=utf-8',
    title,
    priority: toNtfyPriority(message),
  }
  return { headers, body: truncate(textOf(message), MAX_NTFY_BYTES) }
}
