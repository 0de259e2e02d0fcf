/** Renders the diagnosis that `flotilla why` prints. */
import type { ComponentChildren } from 'preact'
import type { Explanation as Told } from '../../../cli/why/why-unit.ts'
import type { Tone } from '../format/states.ts'
import { Shape } from './indicators.tsx'

const TONES: Readonly<Record<Told['tone'], Tone>> = { good: 'well', warn: 'warning', bad: 'broken' }

interface ExplanationProps {
  /** `web.service` */
  readonly of: string
  readonly told: Told
  /** Suggested actions. */
  readonly children?: ComponentChildren
}

export function Explanation({ of, told: { verdict, tone, because, next }, children }: ExplanationProps) {
  return (
    <section class="panel why" aria-label="Why">
      <p>
        <Shape tone={TONES[tone]} />{' '}
        <strong>
          {of} {verdict}
        </strong>
      </p>
      <ul>
        {because.map((fact) => (
          <li key={fact} class={fact.startsWith(' ') ? 'is-part' : ''}>
            {fact.trim()}
          </li>
        ))}
      </ul>
      {children}
      {next.length > 0 && <pre>{next.join('\n')}</pre>}
    </section>
  )
}
