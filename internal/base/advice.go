package base

// ConvertAdvice ends every rejection of a DLedger or RocksDB directory.
const ConvertAdvice = `"gantry store convert DIR --out NEW" makes an ordinary directory of it, and "gantry can-move DIR" lists the steps`
