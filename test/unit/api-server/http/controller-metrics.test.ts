import pino from 'pino'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { createController, DONE } from '../../../../lib/controller/controller.ts'
import { serveMetrics } from '../../../../lib/controller/metrics.ts'
import { until } from '../../../support/until.ts'

const test = suite('controller metrics')

test('the metrics endpoint reports the queue and the reconciles of a controller', async () => {
  const listener = await serveMetrics('127.0.0.1', 0)
  const url = `http://127.0.0.1:${listener.port}`
  const scrape = async () => (await fetch(`${url}/metrics`)).text()
  let release = (): void => {}
  const released = new Promise<void>((resolve) => {
    release = resolve
  })
  let calls = 0
  const reconcile = async () => {
    await released
    if (++calls === 1) throw new Error('the first reconcile fails')
    return DONE
  }
  const controller = createController({ name: 'demo', reconcile, log: pino({ enabled: false }) })
  const stop = new AbortController()
  for (const key of ['a', 'b', 'b', 'c']) controller.enqueue(key)
  const running = controller.start(stop.signal)
  try {
    const queue = '{name="demo",controller="demo"}'
    assert.match(await scrape(), `workqueue_depth${queue} 2\n`)
    release()
    await until(() => calls === 4, { what: 'three reconciles and one retry' })
    const text = await scrape()
    for (const line of [
      `workqueue_depth${queue} 0`,
      `workqueue_adds_total${queue} 4`,
      `workqueue_retries_total${queue} 1`,
      `workqueue_queue_duration_seconds_count${queue} 4`,
      'controller_runtime_reconcile_total{controller="demo",result="error"} 1',
      'controller_runtime_reconcile_total{controller="demo",result="success"} 3',
      'controller_runtime_reconcile_time_seconds_count{controller="demo"} 4',
    ])
      assert.match(text, `${line}\n`)
    assert.is((await fetch(`${url}/other`)).status, 404)
    assert.is((await fetch(`${url}/metrics`, { method: 'POST' })).status, 405)
  } finally {
    release()
    stop.abort()
    await running
    listener.close()
  }
})

test.run()
