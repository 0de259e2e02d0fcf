/** Lazily loads a large or rarely used view. */
import type { ComponentType } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import { Empty } from './indicators.tsx'

export function LazyView({ load }: { load(): Promise<ComponentType> }) {
  const [View, setView] = useState<ComponentType>()
  const [isLost, setLost] = useState(false)
  useEffect(() => {
    load().then(
      (view) => setView(() => view),
      () => setLost(true),
    )
  }, [load])
  // Asset names change when the console is upgraded.
  if (isLost) return <Empty>This view could not be loaded. Reload the page.</Empty>
  return View ? <View /> : null
}
