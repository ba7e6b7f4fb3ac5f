package metadata

import "github.com/gantrymq/gantry/message"

// This file has what the files of earlier releases need.

// addLightGroups adds the offsets of the groups of LMQs that c lacks. When LMQs were switched off, an earlier
// release took only the ordinary groups over into the plain file.
func (c *offsetsContent) addLightGroups(light offsetsContent) error {
	for p, queues := range light.pairs {
		if _, ok := c.pairs[p]; !ok && message.IsLight(p.group) {
			if err := c.set(p, queues); err != nil {
				return err
			}
		}
	}
	return nil
}
