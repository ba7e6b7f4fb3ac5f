package console

import "github.com/gantrymq/gantry/internal/admin"

type brokerRow struct {
	admin.Broker
	Responds  bool    `json:"responds"` // false: the following fields are unknown
	Version   string  `json:"version"`
	InTPS     float64 `json:"storedPerSecond"`
	OutTPS    float64 `json:"deliveredPerSecond"`
	DiskRatio float64 `json:"diskRatio"`
}

func brokerTable(v *visit, name string, brokers []admin.BrokerStatus) table[brokerRow] {
	var rows []brokerRow
	for _, b := range brokers {
		rows = append(rows, brokerRow{b.Broker, answers(b), b.Version, b.InTPS, b.OutTPS, b.DiskRatio})
	}
	return tableOf(v, name, rows)
}
