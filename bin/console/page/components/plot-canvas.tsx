/** Mounts a plot. The plotting library is loaded on first use. */
import { useEffect, useRef } from 'preact/hooks'
import type { Plot, PlotData, PlotOptions } from './plot.ts'

interface PlotCanvasProps extends PlotOptions {
  readonly label: string
  /** The plot is redrawn when this is a different object. */
  readonly plotted: PlotData
}

export function PlotCanvas({ label, plotted, ...options }: PlotCanvasProps) {
  const box = useRef<HTMLDivElement>(null)
  const plot = useRef<Plot | undefined>(undefined)
  const newest = useRef(plotted)
  newest.current = plotted
  useEffect(() => {
    let isClosed = false
    void import('./plot.ts').then(({ openPlot }) => {
      if (!isClosed && box.current !== null) plot.current = openPlot(box.current, newest.current, options)
    })
    return () => {
      isClosed = true
      plot.current?.close()
      plot.current = undefined
    }
  }, [options.lines.length, options.group])
  useEffect(() => plot.current?.show(plotted), [plotted])
  return <div ref={box} class="plot" style={{ '--height': `${options.heightPx}px` }} role="img" aria-label={label} />
}
