/** Lazily loads a large or rarely used view. */
import type { ComponentType } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import { Empty } from './indicators.tsx'

interface LazyViewProps<P> {
  load(): Promise<ComponentType<P>>
  readonly props?: NoInfer<P>
}

export function LazyView<P extends object>({ load, props }: LazyViewProps<P>) {
  const [View, setView] = useState<ComponentType<P>>()
  const [isLost, setLost] = useState(false)
  useEffect(() => {
    load().then(
      (view) => setView(() => view),
      () => setLost(true),
    )
  }, [load])
  // Asset names change when the console is upgraded.
  if (isLost) return <Empty>This view could not be loaded. Reload the page.</Empty>
  return View ? <View {...(props as P)} /> : null
}
