package cli

// grpcAddress applies --grpc-listen.
func (f *serverFlags) grpcAddress(o *serverOptions) error {
	switch f.grpcListen {
	case "":
	case "off":
		o.Broker.Config.GRPCPort = -1
	default:
		if _, _, err := splitAddress(f.grpcListen); err != nil {
			return usagef("--grpc-listen %s: %v, or off", f.grpcListen, err)
		}
		o.Broker.GRPCListen = f.grpcListen
	}
	return nil
}
