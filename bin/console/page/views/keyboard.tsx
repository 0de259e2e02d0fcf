import { VIEWS } from '../components/navigation.tsx'
import { Title } from '../components/shell.tsx'

const KEYS: readonly (readonly [string, string])[] = [
  ['/', 'search the fleet'],
  ...VIEWS.map(({ key, title }) => [`g ${key}`, `go to ${title}`] as const),
  ['?', 'show this list'],
  ['Tab', 'go to the next control, or into a table and out of it'],
  ['↑ ↓ PageUp PageDown Home End', 'move within a table'],
  ['Enter', 'open the focused item'],
  ['Esc', 'cancel a dialog'],
]

export function Keyboard() {
  return (
    <>
      <Title title="Keyboard shortcuts" />
      <dl class="panel keys">
        {KEYS.map(([keys, meaning]) => (
          <div key={keys}>
            <dt>
              {keys.split(' ').map((key) => (
                <kbd key={key}>{key}</kbd>
              ))}
            </dt>
            <dd>{meaning}</dd>
          </div>
        ))}
      </dl>
      <p class="quiet">Keyboard shortcuts never modify the fleet.</p>
    </>
  )
}
