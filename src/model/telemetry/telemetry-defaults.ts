/** Defaults of telemetry, declared once, for the configuration's schema and for telemetry itself. */
export const telemetryDefaults = {
  /** With the SDK's default of 2,048, a busy node would lose three quarters of the spans in a burst. */
  batch: { scheduleDelayMs: 1_000, queueSize: 32_768, batchSize: 1_024, exportTimeoutMs: 5 * 60_000 },
  spanLimits: {
    attributeCount: 128,
    attributeValueLength: 4_096,
    eventCount: 64,
    linkCount: 32,
    attributesPerEvent: 128,
    attributesPerLink: 128,
  },
  recorder: { maximumSpans: 20_000, maximumBytes: 32 * 1024 * 1024 },
  history: { bytes: 2 * 1024 ** 3, traceRetentionMs: 7 * 86_400_000 },
  /** Each VM has these limits. */
  guests: { bytesPerSecond: 1024 * 1024, maximumSeries: 20_000 },
  metrics: { exportIntervalMs: 10_000, exportTimeoutMs: 30_000 },
  /** The timeout applies to each attempt. */
  requestTimeoutMs: 10_000,
} as const;
