/** Parses a search query into names, a label, a port or a command. */
import { parsePortQuery } from './workloads/ports.ts'

export interface SearchQuery {
  /** Words that a name must contain. */
  readonly text: string
  readonly port?: number
  /** The words before the port: `web` in `web 8080`. */
  readonly besidePort: string
  /** `app=web` */
  readonly label?: string
  readonly command?: Command
}

export interface Command {
  /** Must equal the action's title. */
  readonly title: string
  readonly of: 'machine' | 'unit'
  /** Text that the target's name must contain. */
  readonly text: string
}

const COMMANDS: Readonly<Record<string, Pick<Command, 'title' | 'of'>>> = {
  restart: { title: 'Restart', of: 'unit' },
  stop: { title: 'Stop', of: 'unit' },
  start: { title: 'Start', of: 'unit' },
  scale: { title: 'Scale', of: 'unit' },
  delete: { title: 'Delete', of: 'unit' },
  cordon: { title: 'Cordon', of: 'machine' },
  uncordon: { title: 'Uncordon', of: 'machine' },
  drain: { title: 'Drain', of: 'machine' },
  reboot: { title: 'Request reboot', of: 'machine' },
}

const LABEL = /^[A-Za-z0-9][\w./-]*=[\w.-]*$/

export function parseSearchQuery(typed: string): SearchQuery {
  const text = typed.trim().replaceAll(/\s+/g, ' ')
  const [, rest = '', last = ''] = /^(?:(.*) )?(?:port )?(\S+)$/i.exec(text) ?? []
  const port = parsePortQuery(last)
  const [verb = '', ...words] = text.split(' ')
  const command = Object.hasOwn(COMMANDS, verb.toLowerCase()) ? COMMANDS[verb.toLowerCase()] : undefined
  return {
    text,
    besidePort: port === undefined || /^port$/i.test(rest) ? '' : rest,
    ...(port !== undefined && { port }),
    ...(LABEL.test(text) && { label: text }),
    ...(command && words.length > 0 && { command: { ...command, text: words.join(' ') } }),
  }
}
