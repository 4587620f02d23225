images: {existingClaim: images}
policy: {}
